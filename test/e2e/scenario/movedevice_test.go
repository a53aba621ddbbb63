//go:build e2e

package scenario

import (
	"context"
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestAdoptMoveDevices(t *testing.T) {
	rootSquash.run(t,
		scenario{"running", moveDeviceOfRunningGuest, true},
		scenario{"formats", moveDeviceFormats, true},
		scenario{"odd_size", moveDeviceOfOddSize, true},
		scenario{"refusals", moveDeviceRefusals, true},
		scenario{"started_meanwhile", moveDeviceStartedMeanwhile, true},
	)
}

const (
	lunGuest  = "rawlun"
	lunMove   = "virtlvm guest move " + lunGuest + " --to-vg " + cluster.VG + " --disk vda "
	lunVolume = lunGuest + "-vda"
	lunPath   = "/dev/disk/by-id/e2e-lun"
	unmarked  = lunPath + " is unchanged, and nothing marks it as outdated"
)

// lunTest has LUNs outside the volume groups: loop devices on files that both hosts see.
type lunTest struct {
	*env
	dir    string
	volume cluster.Volume
}

func newLUNTest(e *env) lunTest {
	l := lunTest{env: e, dir: e.nfsShare(e.b, e.a, e.b), volume: cluster.Volume{Name: lunVolume}}
	l.must(l.b, "chmod 755 "+nfsExport+"/")
	return l
}

func (l lunTest) atEnd(h *cluster.Host, command string) {
	l.Cleanup(func() {
		_, err := h.Must(context.WithoutCancel(l.ctx), command)
		assert.NoError(l, err)
	})
}

// create makes a LUN that begins with the boot sector.
func (l lunTest) create(lun, size string) {
	boot := base64.StdEncoding.EncodeToString(cluster.BootSector())
	l.must(l.b, fmt.Sprintf("f=%s/%s; echo %s | base64 -d >$f && truncate -s %s $f && chmod 666 $f", nfsExport, lun, boot, size))
}

// attach lets a host see a LUN at a path. A container host has no udev, so the device file may be missing.
func (l lunTest) attach(h *cluster.Host, lun, path string) {
	l.must(h, fmt.Sprintf(`for try in 1 2 3 4 5; do
		d=$(losetup -f | cut -d' ' -f1); [ -b $d ] || mknod $d b 7 ${d#/dev/loop}
		losetup $d %s/%s && exec ln -s $d %s
	done; false`, l.dir, lun, path))
	l.atEnd(h, fmt.Sprintf("losetup -d $(realpath %s) && rm %[1]s", path))
}

// defineOn defines the guest on a host, with the XML of its disk edited by a sed script.
func (l lunTest) defineOn(h *cluster.Host, disk cluster.Disk, edit string) {
	l.define(cluster.Guest{Name: lunGuest, Disks: []cluster.Disk{disk}}, h)
	if edit != "" {
		l.must(h, fmt.Sprintf("virsh dumpxml --inactive %s | sed %s | virsh -q define /dev/stdin", lunGuest, cluster.Quote(edit)))
	}
}

// fingerprint changes with the content or the mode of the device on kvm-a.
func (l lunTest) fingerprint() string {
	return l.must(l.a, fmt.Sprintf("stat -Lc %%a %s && dd if=%[1]s bs=1M iflag=direct status=none | sha256sum", lunPath))
}

func (l lunTest) moves(options string, hosts ...*cluster.Host) string {
	l.Helper()
	out := l.must(l.a, lunMove+options+" 2>&1")
	l.Log(out)
	require.Contains(l, out, unmarked)
	for _, h := range hosts {
		require.Contains(l, l.must(h, "virsh domblklist --inactive "+lunGuest), l.volume.Path())
	}
	require.NotContains(l, l.tags(l.volume), "virtlvm.device")
	return out
}

func (l lunTest) rejects(command, reason string) {
	l.Helper()
	result, err := l.a.Run(l.ctx, command)
	require.NoError(l, err)
	require.NotZero(l, result.Exit, result.Output())
	require.Contains(l, result.Output(), reason)
	l.must(l.a, "! lvs "+l.volume.Full())
}

// moveDeviceOfRunningGuest moves a writing guest. kvm-b has its LUN under another name, and another guest's LUN under the same.
func moveDeviceOfRunningGuest(e *env) {
	l := newLUNTest(e)
	defer l.unmake(lunVolume)
	l.create("lun", "32M")
	l.create("other", "32M")
	l.attach(l.a, "lun", lunPath)
	l.attach(l.b, "lun", "/dev/mapper/mpathb")
	l.attach(l.b, "other", lunPath)
	l.defineOn(l.a, cluster.Disk{Source: lunPath}, "")
	l.defineOn(l.b, cluster.Disk{Source: "/dev/mapper/mpathb"}, "")
	l.define(cluster.Guest{Name: "namesake", Disks: []cluster.Disk{{Source: lunPath}}}, l.b)
	l.start(l.a, lunGuest)
	require.NoError(l, l.a.WriteDisk(l.ctx, lunGuest, 0, 0x6d, 31<<20, 1<<20))

	l.rejects("virtlvm guest move "+lunGuest+" --to-vg "+cluster.VG, "disks on block devices were not moved: vda ("+lunPath+")")
	plan := l.must(l.a, "virtlvm guest move "+lunGuest+" --plan --to-vg "+cluster.VG+" --disk "+lunPath)
	require.Contains(l, plan, "nothing will mark it as outdated")

	l.moves("", l.a, l.b)
	left := l.fingerprint()
	require.Contains(l, l.must(l.b, "virsh domblklist namesake"), lunPath)
	l.counts(l.a, l.volume)
	l.refused(l.b, lunGuest, l.volume.Full())
	require.NoError(l, l.a.CheckDisk(l.ctx, l.volume, "raw", 0x6d, 31<<20, 1<<20))
	require.NoError(l, l.a.WriteDisk(l.ctx, lunGuest, 0, 0x11, 31<<20, 1<<20))
	l.destroy(l.a, lunGuest)

	require.Equal(l, left, l.fingerprint())
	require.NoError(l, l.a.AllWrittenTo(l.ctx, lunPath))
	l.must(l.a, "qemu-io -r -f raw -c 'read -P 0x6d 31M 1M' "+lunPath)
	l.start(l.b, lunGuest)
	l.counts(l.b, l.volume)
	l.destroy(l.b, lunGuest)
}

// moveDeviceFormats moves each kind of image, with the guest shut off and running. None of the guests writes by itself.
func moveDeviceFormats(e *env) {
	const secret = "5f0c4d1e-7b0a-4c55-9d52-0c1f6f1f3a77"
	const key = "--object secret,id=s,data=test "
	l := newLUNTest(e)
	defer l.unmake(lunVolume)
	l.create("lun", "32M")
	l.attach(l.a, "lun", lunPath)
	base := "/var/lib/libvirt/images/e2e-base.raw"
	l.atEnd(l.a, "rm "+base+" && virsh -q secret-undefine "+secret)
	l.must(l.a, fmt.Sprintf("truncate -s 16M %s && qemu-io -f raw -c 'write -q -P 0x42 4M 1M' %[1]s && "+
		"echo '<secret><uuid>%s</uuid></secret>' | virsh -q secret-define /dev/stdin && virsh -q secret-set-value %[2]s --base64 dGVzdA==",
		base, secret))
	encryption := "s,<target dev='vda',<encryption format='luks'><secret type='passphrase' uuid='" + secret + "'/></encryption>&,"

	for _, image := range []struct{ name, format, create, edit, options, from, to, reads string }{
		{name: "thin", format: "raw", create: "dd if=/dev/zero bs=1M count=32 of=$d", options: "--thin", from: "raw", to: "qcow2"},
		{
			name: "overlay", format: "qcow2", create: "qemu-img create -q -f qcow2 -F raw -b " + base + " $d 16M",
			from: "qcow2", to: "qcow2", reads: "-c 'read -P 0x42 4M 1M'",
		},
		{
			name: "luks", format: "raw", create: untilCalibrated("qemu-img create -q " + key + "-f luks -o key-secret=s,iter-time=10 $d 16M"),
			edit: encryption, from: "luks,key-secret=s", to: "luks,key-secret=s",
		},
	} {
		for _, running := range []bool{false, true} {
			l.Logf("%s, running: %v", image.name, running)
			open := "qemu-io " + key + "--image-opts driver=%s,file.driver=host_device,file.filename=%s %s"
			l.must(l.a, "d="+lunPath+"; "+image.create+" && "+fmt.Sprintf(open, image.from, lunPath, "-c 'write -q -P 0x6d 8M 1M'"))
			l.defineOn(l.a, cluster.Disk{Source: lunPath, Format: image.format}, image.edit)
			if running {
				l.start(l.a, lunGuest)
			}
			before := l.fingerprint()

			l.moves(image.options, l.a)
			if !running {
				l.start(l.a, lunGuest)
			}
			l.destroy(l.a, lunGuest)
			require.Equal(l, before, l.fingerprint())
			l.must(l.a, "virtlvm volume activate "+l.volume.Full())
			l.must(l.a, fmt.Sprintf(open, image.to, l.volume.Path(), "-r -c 'read -P 0x6d 8M 1M' "+image.reads))
			l.must(l.a, "virsh -q undefine "+lunGuest)
			l.unmake(lunVolume)
		}
	}
}

// moveDeviceOfOddSize tries both remedies for a running guest whose device is not a whole number of extents.
func moveDeviceOfOddSize(e *env) {
	l := newLUNTest(e)
	defer l.unmake(lunVolume)
	l.create("lun", "15361K")
	l.attach(l.a, "lun", lunPath)
	l.defineOn(l.a, cluster.Disk{Source: lunPath}, "")
	l.start(l.a, lunGuest)
	require.NoError(l, l.a.WriteDisk(l.ctx, lunGuest, 0, 0x6d, 15<<20, 1<<10))
	l.rejects(lunMove, "shut down the guest, or specify --to-format qcow2")
	l.moves("--to-format qcow2", l.a)
	require.Contains(l, l.must(l.a, "virsh domblkinfo "+lunGuest+" vda"), fmt.Sprint(15361<<10))
	require.NoError(l, l.a.CheckDisk(l.ctx, l.volume, "qcow2", 0x6d, 15<<20, 1<<10))
	l.destroy(l.a, lunGuest)

	// The record of a registered guest needs a volume beside it.
	data := l.make(l.a, "rawlun-data", "--size", "4M")
	defer l.unmake(data.Name)
	l.define(cluster.Guest{Name: lunGuest, Disks: []cluster.Disk{{Source: lunPath}, {Source: data.Path()}}}, l.a)
	l.unmake(lunVolume)
	l.must(l.a, "virtlvm guest register "+lunGuest)
	defer l.must(l.a, "virtlvm guest unregister "+lunGuest)
	before := l.fingerprint()
	require.Contains(l, l.moves("", l.a), "the disk grows by")
	require.Equal(l, before, l.fingerprint())
	l.await(l.b, "virsh domblklist "+lunGuest+" | grep "+l.volume.Path())
	l.start(l.b, lunGuest) // which has never seen the device
	l.counts(l.b, l.volume)
	require.NoError(l, l.b.CheckDisk(l.ctx, l.volume, "raw", 0x6d, 15<<20, 1<<10))
	require.NoError(l, l.b.CheckDisk(l.ctx, l.volume, "raw", 0, 15361<<10, 1023<<10))
	l.destroy(l.b, lunGuest)
}

func moveDeviceRefusals(e *env) {
	l := newLUNTest(e)
	l.create("lun", "32M")
	l.attach(l.a, "lun", lunPath)
	l.attach(l.a, "lun", "/dev/mapper/mpatha")
	l.attach(l.b, "lun", "/dev/mapper/mpathb")
	before := l.fingerprint()

	l.defineOn(l.a, cluster.Disk{Source: lunPath, Shareable: true}, "")
	l.rejects(lunMove, "it is shareable")
	l.defineOn(l.a, cluster.Disk{Source: lunPath, ReadOnly: true}, "")
	l.rejects(lunMove, "cannot be moved: it is read")
	l.defineOn(l.a, cluster.Disk{Source: lunPath}, "s/device='disk'/device='lun'/; s/bus='virtio'/bus='scsi'/; /<address type='pci'/d")
	l.rejects(lunMove, "change device='lun' to device='disk'")
	l.define(cluster.Guest{Name: lunGuest, Disks: []cluster.Disk{{Source: lunPath}, {Source: "/dev/mapper/mpatha"}}}, l.a)
	l.rejects(lunMove, "detach it from one of them first")

	l.defineOn(l.a, cluster.Disk{Source: lunPath}, "")
	l.rejects("virtlvm guest move "+lunGuest+" --disk vda --to-dir /var/lib/libvirt/images", "only to a volume group")
	l.define(cluster.Guest{Name: "twin", Disks: []cluster.Disk{{Source: "/dev/mapper/mpathb"}}}, l.b)
	l.rejects(lunMove, "is a disk of guest twin, which is defined on "+l.b.Name)
	l.must(l.b, "virsh -q undefine twin")
	require.Equal(l, before, l.fingerprint())

	l.must(l.b, "mkfs.ext4 -qF /dev/mapper/mpathb && mkdir /run/e2e-lun && mount /dev/mapper/mpathb /run/e2e-lun")
	defer l.must(l.b, "umount /run/e2e-lun && rmdir /run/e2e-lun")
	l.rejects(lunMove, "is mounted or otherwise in use")
}

// moveDeviceStartedMeanwhile lets the guest write on the other host during an offline copy, and stop before that ends.
func moveDeviceStartedMeanwhile(e *env) {
	l := newLUNTest(e)
	defer l.unmake(lunVolume)
	l.create("lun", "32M")
	l.attach(l.a, "lun", lunPath)
	l.attach(l.b, "lun", "/dev/mapper/mpathb")
	l.defineOn(l.a, cluster.Disk{Source: lunPath}, "")
	l.defineOn(l.b, cluster.Disk{Source: "/dev/mapper/mpathb"}, "")
	l.must(l.a, "qemu-io -f raw -c 'write -q -P 0x6d 8M 24M' "+lunPath)

	// The executor is held up after its job has verified the copy, so that only the last check can notice the run.
	ended := make(chan cluster.Result, 1)
	go func() {
		result, err := l.a.Run(l.ctx, lunMove+"--bandwidth "+l.slowCopy())
		assert.NoError(l, err)
		ended <- result
	}()
	l.await(l.a, "pgrep -f '^qemu-img conver[t]'")
	l.must(l.a, "systemctl stop virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket virtlvmd")
	l.await(l.a, "! systemctl list-units --state running 'virtlvm-job-*' | grep virtlvm-job")
	l.start(l.b, lunGuest)
	require.NoError(l, l.b.WriteDisk(l.ctx, lunGuest, 0, 0x11, 8<<20, 1<<20))
	l.destroy(l.b, lunGuest)
	l.must(l.a, "systemctl start virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket virtlvmd")
	<-ended
	l.await(l.a, "virtlvm command list --json | grep 'may have been modified'")
	l.must(l.a, "! lvs "+l.volume.Full())

	l.must(l.a, "virtlvm guest resolve "+lunGuest+" --keep "+l.a.Name)
	l.moves("", l.a, l.b)
	l.must(l.a, "virtlvm volume activate "+l.volume.Full())
	require.NoError(l, l.a.CheckDisk(l.ctx, l.volume, "raw", 0x11, 8<<20, 1<<20))
}
