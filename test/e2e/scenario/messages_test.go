//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMessages(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"show_and_list", imageScenario(showAndList), true},
		scenario{"warnings_of_clone_and_backup", imageScenario(cloneAndBackupWarn), true},
		scenario{"results_of_moves", imageScenario(moveResults), true},
	)
}

func showAndList(e *env) {
	e.must(e.a, "qemu-img create -q -f qcow2 "+imageDir+"/disk 32M")
	e.defineImage(imageDir+"/disk", "", "")
	e.step(e.a, "virtlvm guest move image --disk vda --to-vg vg_san --thin")
	assert.Contains(e, e.step(e.a, "virtlvm volume resize vg_san/image-vda --size +1000K"), "to 32.98 MiB")
	e.must(e.a, "virtlvm guest register image && virtlvm snapshot create image one && virtlvm guest start image --on kvm-a")
	e.must(e.a, "virtlvm backup create image --dir "+imageDir+"/to")
	for _, h := range e.hosts {
		shown := e.step(h, "virtlvm guest show image")
		for _, want := range []string{`HA: +off\n`, `snapshots: +one`, `backup: +20\d\d-`, `vda +disk +vg_san/\S+ +qcow2 +32.98 MiB`} {
			assert.Regexp(e, want, shown)
		}
	}
	listed := e.step(e.a, "virtlvm command list --limit 6")
	assert.Regexp(e, `(?s)backup.create.*guest.start.*snapshot.create.*guest.register.*volume.resize.*guest.move`, listed)
	assert.Regexp(e, ` (tag|query|activate) `, e.must(e.a, "virtlvm command list --all --limit 100"))
}

func cloneAndBackupWarn(e *env) {
	e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 4M && qemu-img snapshot -c inside "+imageFile)
	e.defineWith(e.a, imageGuest, "", `<disk type='block'><driver type='qcow2' cache='none'/><source dev='`+e.toSmallVolume("image-a")+`'/>
		<target dev='vda'/></disk><serial type='tcp'><source mode='bind' host='127.0.0.1' service='4555'/></serial>`)
	e.must(e.a, "virtlvm guest register image")
	defer e.removeGuests("image2")
	cloned := e.step(e.a, "virtlvm guest clone image image2 --host kvm-a 2>&1")
	assert.Contains(e, cloned, "it is registered")
	assert.Contains(e, cloned, "listens on port 4555")
	assert.Contains(e, e.step(e.a, "virtlvm backup create image --host kvm-a --dir "+imageDir+"/to 2>&1"), "virsh snapshot-revert")
}

func moveResults(e *env) {
	e.second()
	e.must(e.a, "qemu-img create -q -f qcow2 "+imageFile+" 8T")
	e.defineImage(e.toSmallVolume("image-a"), "", "")
	e.must(e.a, "virtlvm guest register image")
	refusal := e.step(e.a, "! virtlvm guest move image --to-vg vg_two --to-format raw 2>&1")
	assert.Contains(e, refusal, "free")
	assert.NotContains(e, refusal, "cancelled")
	e.must(e.a, "virtlvm snapshot create image one")
	assert.Contains(e, e.step(e.a, "virtlvm guest move image --to-vg vg_two"), "vg_san/image-a, which remains")
}
