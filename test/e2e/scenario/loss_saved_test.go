//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestLossSavedMemory(t *testing.T) {
	run(t,
		scenario{"only_the_latest_image", savedScenario("", onlyTheLatestImage), true},
		scenario{"failed_restore_and_xml", savedScenario("", failedRestoreAndXML), true},
		scenario{"copies_without_a_stamp", savedScenario("", copiesWithoutAStamp), true},
		scenario{"migration_and_stopped_daemon", savedScenario("", saveAfterMigration), true},
		scenario{"readers_and_writers", savedScenario("", savedReadersAndWriters), true},
		scenario{"memory_snapshot", savedScenario("", memorySnapshot), true},
		scenario{"tpm_state", savedScenario("<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>", tpmSurvivesVirsh), true},
	)
}

// savedScenario defines a guest with one volume and further devices on kvm-a.
func savedScenario(devices string, steps func(*env)) func(*env) {
	return imageScenario(func(e *env) {
		e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 4M")
		e.defineWith(e.a, imageGuest, "", `<disk type='block'><driver type='qcow2' cache='none'/><source dev='`+e.toSmallVolume("image-a")+`'/>
			<target dev='vda'/></disk>`+devices)
		steps(e)
	})
}

func (e *env) inImageDir(h *cluster.Host, command string) string {
	return e.must(h, "cd "+imageDir+" && "+command)
}

func (e *env) refusesMemory(h *cluster.Host, arguments string) {
	require.Regexp(e, "its saved memory (is|may be) outdated", e.inImageDir(h, "! virsh restore "+arguments+" 2>&1"))
}

// awaitStamp waits until libvirt has confirmed the guest's stamp, which must differ from other.
func (e *env) awaitStamp(h *cluster.Host, other string) {
	e.await(h, `grep -o '"stamp":"[^"]*' /run/virtlvm/stamps/$(virsh -q domuuid image).json | grep -vxF `+cluster.Quote(other))
}

func onlyTheLatestImage(e *env) {
	e.must(e.a, "virtlvm guest register image")
	e.inImageDir(e.a, "virsh -q 'start image; save image one' && virsh -q 'restore one; save image two'")
	e.refusesMemory(e.a, "one")
	e.inImageDir(e.a, "scp -qp one two kvm-b:"+imageDir)
	e.refusesMemory(e.b, "one")
	e.inImageDir(e.b, "virsh -q restore two && virsh -q save image three")
	e.refusesMemory(e.a, "two")
	e.must(e.a, "virsh -q start image && virsh -q destroy image")
	e.refusesMemory(e.b, "three")
}

func failedRestoreAndXML(e *env) {
	e.inImageDir(e.a, "virsh dumpxml --migratable image >plain.xml && virsh -q start image")
	e.inImageDir(e.a, "virsh -q save image one && virsh -q restore one && virsh -q save image two && virsh save-image-dumpxml two >two.xml")
	for _, options := range []string{"--xml two.xml", "--xml plain.xml"} {
		e.refusesMemory(e.a, "one "+options)
	}
	e.inImageDir(e.a, "cp -p one large && truncate -s 16M large && touch -r one large")
	e.inImageDir(e.a, "! virsh restore large --bypass-cache --xml two.xml") // libvirt reports only the end of its helper
	assert.Contains(e, e.must(e.a, "virtlvm hooks --limit 1 --json"), "its saved memory is outdated")
	assert.NotContains(e, e.inImageDir(e.a, "head -c 30000 two >cut && ! virsh restore cut 2>&1"), "saved memory")
	e.inImageDir(e.a, "virsh save-image-dumpxml one >one.xml && virsh -q restore two --xml one.xml")
	e.inImageDir(e.a, "grep -v virtlvm-stamp two.xml >bare.xml && virsh -q save image three --xml bare.xml && virsh -q restore three")
	assert.Contains(e, e.must(e.a, "virtlvm status --json"), "cannot be verified")
	e.must(e.a, "virsh -q destroy image")
	e.refusesMemory(e.a, "three")
}

func copiesWithoutAStamp(e *env) {
	e.inImageDir(e.a, "virsh dumpxml --migratable image >plain.xml && virsh -q start image && virsh -q save image one --xml plain.xml")
	e.inImageDir(e.a, "cp one first && virsh -q restore first && cp one during && virsh -q save image two --xml plain.xml && cp one after")
	for _, copied := range []string{"one", "during", "after"} {
		e.refusesMemory(e.a, copied)
	}
	e.inImageDir(e.a, "scp -qp two kvm-b:"+imageDir)
	e.inImageDir(e.b, "virsh -q restore two && virsh -q destroy image")
	e.inImageDir(e.a, "touch two")
	e.refusesMemory(e.a, "two")

	e.inImageDir(e.a, "virsh -q start image && virsh -q managedsave image && virsh -q managedsave-define image plain.xml")
	e.inImageDir(e.a, "virtlvm volume activate vg_san/image-a && virtlvm volume deactivate vg_san/image-a")
	e.inImageDir(e.a, "touch /var/lib/libvirt/qemu/save/image.save")
	assert.Contains(e, e.must(e.a, "! virsh start image 2>&1"), "its saved memory is outdated")
	e.must(e.a, "virsh -q managedsave-remove image")
}

func saveAfterMigration(e *env) {
	e.inImageDir(e.a, "virsh -q start image && virsh -q migrate --live image qemu+ssh://kvm-b/system")
	e.inImageDir(e.b, "virsh -q save image one && virsh -q restore one")
	e.inImageDir(e.b, "systemctl stop "+cluster.Units+" && virsh -q save image two && systemctl start "+cluster.Units)
	e.refusesMemory(e.b, "one")
	e.inImageDir(e.b, "virsh -q restore two")
}

func savedReadersAndWriters(e *env) {
	const backup = "virtlvm backup create image --dir " + imageDir + "/to"
	e.inImageDir(e.a, "virsh -q start image && virsh -q managedsave image && "+backup+" && virsh -q start image")
	e.inImageDir(e.a, "virsh -q save image one && virtlvm guest register image && "+backup+" && virsh -q restore one")
	e.inImageDir(e.a, "virsh -q save image one")
	assert.Contains(e, e.must(e.b, "virtlvm run vg_san/image-a -- qemu-io -c 'write 0 4k' /dev/vg_san/image-a 2>&1"), "warning: ")
	e.refusesMemory(e.a, "one")

	e.inImageDir(e.a, "virtlvm snapshot create image before && virsh -q start image && virsh -q save image two")
	e.inImageDir(e.a, "virtlvm snapshot revert image before --yes")
	assert.Regexp(e, "outdated|does not exist", e.inImageDir(e.a, "! virsh restore two 2>&1"))
	e.inImageDir(e.a, "virtlvm snapshot delete image before --yes && virsh -q start image && virsh -q save image three")
	e.inImageDir(e.a, "virtlvm backup restore image --dir "+imageDir+"/to")
	e.refusesMemory(e.a, "three")
}

func memorySnapshot(e *env) {
	const snapshot = "virsh -q snapshot-create-as image --no-metadata --diskspec vda,snapshot=no --memspec " + imageDir
	e.must(e.a, "virsh -q start image")
	e.awaitStamp(e.a, "none")
	e.must(e.a, snapshot+"/one && virsh -q destroy image")
	e.refusesMemory(e.a, "one")

	e.must(e.a, "virsh -q start image")
	e.awaitStamp(e.a, "none")
	e.must(e.a, snapshot+"/two")
	e.awaitStamp(e.a, `"stamp":"`+e.inImageDir(e.a, `virsh save-image-dumpxml two | grep -oP 'stamp .* id="\K[^"]*' | tr -d '\n'`))
	e.inImageDir(e.a, "virsh -q save image three")
	e.refusesMemory(e.a, "two")
	e.inImageDir(e.a, "virsh -q restore three")
}

func tpmSurvivesVirsh(e *env) {
	state := "/var/lib/libvirt/swtpm/" + e.must(e.a, `virsh -q domuuid image | tr -d '\n'`)
	for _, h := range e.hosts {
		defer e.must(h, "rm -rf "+state+".replaced-*")
	}
	e.must(e.a, "virsh -q start image && virsh -q migrate --live image qemu+ssh://kvm-b/system")
	e.await(e.b, "virtlvm lock show vg_san/image-a | grep 'kvm-b.* ex '")
	const units = " virtlvmd.socket virtlvmd-peer.socket virtlvmd-ro.socket virtlvmd"
	e.must(e.b, "echo key >"+state+"/tpm2/sealed && systemctl stop"+units+" && virsh -q destroy image; systemctl start"+units)
	e.await(e.b, "test ! -e /dev/vg_san/image-a")
	e.must(e.a, "virsh -q start image && grep key "+state+"/tpm2/sealed && virsh -q destroy image")
	e.must(e.a, "virsh -q migrate --offline --persistent --undefinesource image qemu+ssh://kvm-b/system")
	e.must(e.b, "grep key "+state+"/tpm2/sealed && virsh -q start image")
}
