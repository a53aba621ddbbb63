//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionDefinitions(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"pivots_to_raw", imageScenario(pivotsToRaw), true},
		scenario{"qcow2_version_2", imageScenario(qcow2Version2), true},
		scenario{"exempt_from_labelling", imageScenario(exemptFromLabelling), true},
		scenario{"discard_settings", imageScenario(discardSettings), true},
		scenario{"refusals", imageScenario(refusedDefinitions), true},
	)
}

func TestRegressionForeignImages(t *testing.T) {
	run(t,
		scenario{"preallocated", imageScenario(preallocatedImage), true},
		scenario{"compressed_on_a_small_volume", imageScenario(compressedImage), true},
		scenario{"backing_file", imageScenario(imageWithBackingFile), true},
	)
}

// The guest of these scenarios, and the directory of its files on each host.
const (
	imageGuest = "image"
	imageDir   = "/srv/image"
	imageFile  = imageDir + "/image.qcow2"
)

func imageScenario(steps func(*env)) func(*env) {
	return func(e *env) {
		for _, h := range e.hosts {
			e.must(h, "mkdir -p -m 755 "+imageDir+" "+imageDir+"/to")
			defer e.must(h, "rm -rf "+imageDir)
		}
		defer e.removeGuests(imageGuest)
		steps(e)
	}
}

// defineImage defines the guest with one qcow2 disk. driver has further attributes, and source further elements.
func (e *env) defineImage(path, driver, source string) {
	kind, key := "file", "file"
	if strings.HasPrefix(path, "/dev/") {
		kind, key = "block", "dev"
	}
	e.defineWith(e.a, imageGuest, "", fmt.Sprintf(`<disk type='%s'><driver type='qcow2' cache='none' %s/><source %s='%s'>%s</source>
		<target dev='vda'/></disk>`, kind, driver, key, path, source))
}

// toSmallVolume copies the image file to a volume of 8 MiB without tags, and returns its path.
func (e *env) toSmallVolume(lv string) string {
	path := "/dev/vg_san/" + lv
	e.must(e.a, fmt.Sprintf("lvcreate -qq -y -aey -L 8M -n %s vg_san && dd if=%s of=%s conv=fsync status=none && lvchange -an %[3]s",
		lv, imageFile, path))
	return path
}

// startsAnew stops a guest if it runs, and starts it from its definition.
func (e *env) startsAnew(h *cluster.Host, guest string) {
	e.Helper()
	e.must(h, fmt.Sprintf("virsh -q destroy %s; virsh -q start --paused %[1]s", guest))
}

const keepingClusters = "discard='unmap' discard_no_unref='on'"

// pivotsToRaw has libvirt change the definition to raw, by a copy and by a merge.
func pivotsToRaw(e *env) {
	e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 8M")
	e.defineImage(imageFile, keepingClusters, "")
	e.startsAnew(e.a, imageGuest)
	e.must(e.a, "virtlvm guest move image --disk vda --to-vg vg_san --to-format raw")
	assert.NotContains(e, e.must(e.a, "virtlvm guest show image"), "settings of disk")
	e.must(e.a, "virtlvm guest register image && virtlvm guest migrate image --to-host kvm-b --persistent")
	e.must(e.b, "virtlvm snapshot create image one")
	e.must(e.b, `virsh dumpxml --inactive image | sed "s/discard='unmap'/& discard_no_unref='on'/" | virsh -q define /dev/stdin`)
	e.must(e.b, "virtlvm snapshot delete image one --yes")
	e.startsAnew(e.b, imageGuest)
}

func qcow2Version2(e *env) {
	e.must(e.a, "qemu-img create -q -f qcow2 -o compat=0.10 "+imageFile+" 4M")
	e.toSmallVolume("image-b")
	e.defineImage(e.toSmallVolume("image-a"), keepingClusters, "") // as 0.2.0 has tuned it
	e.must(e.a, "virtlvm guest register image && virtlvm guest start image --on kvm-b")
	e.must(e.b, "virtlvm guest attach image vg_san/image-b --format qcow2 --persistent && virtlvm snapshot create image one")
	e.must(e.b, "virtlvm guest set image --tune-disks")
	e.startsAnew(e.b, imageGuest)
	e.must(e.b, "virsh -q destroy image && virtlvm snapshot delete image one --yes && virtlvm guest clone image image2 --host kvm-b")
	e.startsAnew(e.b, "image2")
}

// discardSettings trims a disk that has an internal snapshot. A guest with the settings of 0.6.0 must lose them by itself, also in that
// snapshot, and the data of the snapshot must survive.
func discardSettings(e *env) {
	const (
		io       = `virsh qemu-monitor-command image --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "%s"'`
		noUnref  = "discard_no_unref='on'"
		findings = "virtlvm check 2>&1 | grep -A2 'discard settings' || true"
	)
	e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 4M")
	path := e.toSmallVolume("image-a")
	e.defineImage(path, keepingClusters, "")
	e.must(e.a, "virsh -q start --paused image")
	if !strings.Contains(e.must(e.a, findings), "guest image") {
		e.Skip("the QEMU of these hosts has both fixes")
	}
	e.must(e.a, fmt.Sprintf(io, "write -P 7 0 1M")+" && virsh -q snapshot-create-as image one")
	defer e.must(e.a, "virsh -q snapshot-delete image one --metadata")

	e.must(e.a, "virtlvm guest register image")
	assert.NotContains(e, e.must(e.b, "virsh dumpxml --inactive image"), noUnref)
	assert.Contains(e, e.must(e.a, findings), "still runs with")
	e.must(e.a, "for i in $(seq 100); do virtlvm check 2>&1 | grep -q \"libvirt's snapshot\" || exit 0; sleep 3; done; exit 1")

	e.must(e.a, "virsh -q snapshot-revert image one --paused")
	assert.NotContains(e, e.must(e.a, findings), "guest image")
	e.must(e.a, fmt.Sprintf(io, "discard 0 1M")+" && virsh -q snapshot-revert image one --paused && virsh -q destroy image")
	e.must(e.a, "virtlvm run vg_san/image-a -- qemu-io -r -f qcow2 -c 'read -P 7 0 1M' "+path)
}

// exemptFromLabelling moves the disk of an oVirt guest, which belongs to QEMU's user.
func exemptFromLabelling(e *env) {
	for _, move := range []string{
		"virtlvm guest move image --disk vda --to-vg vg_san",
		"virsh -q start --paused image && virtlvm guest move image --disk vda --to-dir " + imageDir + "/to",
		"virsh -q start --paused image && virtlvm guest move image --disk vda --to-vg vg_san --name image-live",
	} {
		e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 8M && chown libvirt-qemu "+imageFile)
		e.defineImage(imageFile, "", "<seclabel model='dac' relabel='no'/>")
		e.must(e.a, move)
		e.startsAnew(e.a, imageGuest)
		e.destroy(e.a, imageGuest)
	}
}

func refusedDefinitions(e *env) {
	e.second()
	e.must(e.a, "truncate -s 1M "+imageFile)
	e.defineWith(e.a, imageGuest, "", fmt.Sprintf(`<controller type='scsi' model='virtio-scsi'/>
		<disk type='block' device='lun'><source dev='%s'/><target dev='sda'/></disk>`, e.toSmallVolume("image-a")))
	assert.Contains(e, e.must(e.a, "! virtlvm guest set image --network default,vlan=42 2>&1"), "cannot apply VLAN 42")
	assert.Contains(e, e.must(e.a, "! virtlvm guest move image --to-vg vg_two --to-format qcow2 2>&1"), "cannot become the qcow2 image")
}

func preallocatedImage(e *env) {
	e.must(e.a, fmt.Sprintf("qemu-img create -q -f qcow2 -o preallocation=metadata %s 128M && qemu-io -c 'write -q 0 1M' %[1]s", imageFile))
	e.defineImage(imageFile, "", "")
	e.startsAnew(e.a, imageGuest)
	assert.Contains(e, e.must(e.a, "virtlvm guest move image --disk vda --to-vg vg_san --thin"), "virtlvm volume compact")
	e.destroy(e.a, imageGuest)
	e.must(e.a, "virtlvm volume compact vg_san/image")
	e.must(e.a, "test $(lvs --noheadings --nosuffix --units b -o lv_size vg_san/image) -lt $((64 << 20))")
}

// compressedImage has more data than its volume has space.
func compressedImage(e *env) {
	e.must(e.a, fmt.Sprintf("cd %s && yes | head -c 24M >data && truncate -s 1G data && qemu-img convert -c -O qcow2 -o cluster_size=32k data %s",
		imageDir, imageFile))
	e.defineImage(e.toSmallVolume("image-a"), "", "")
	assert.Regexp(e, `image-a .* 1.00 GiB .* qcow2 .* thin`, e.must(e.a, "virtlvm volume list vg_san"))
	e.must(e.a, fmt.Sprintf("virtlvm backup create image --dir %s/to && virtlvm backup restore image --dir %[1]s/to --name image2", imageDir))
	e.must(e.a, "virtlvm guest clone image image3")
	for _, lv := range []string{"image2-vda", "image3-vda"} {
		require.Contains(e, e.tags(cluster.Volume{Name: lv}), "virtlvm.thin")
		e.must(e.a, fmt.Sprintf("virtlvm run vg_san/%s -- qemu-img compare %s/data /dev/vg_san/%[1]s", lv, imageDir))
	}
}

func imageWithBackingFile(e *env) {
	const base = imageDir + "/base"
	for _, lv := range []string{"image-off", "image-live"} {
		e.must(e.a, fmt.Sprintf("head -c 4M /dev/urandom >%s && qemu-img create -q -f qcow2 -F raw -b %[1]s %s", base, imageFile))
		if e.defineImage(imageFile, "", ""); lv == "image-live" {
			e.startsAnew(e.a, imageGuest)
		}
		e.must(e.a, "virtlvm guest move image --disk vda --to-vg vg_san --with-backing --name "+lv)
		e.must(e.a, "mv "+base+" "+base+".gone")
		e.startsAnew(e.a, imageGuest)
		e.must(e.a, "qemu-img compare -U "+base+".gone /dev/vg_san/"+lv)
		e.destroy(e.a, imageGuest)
	}
}
