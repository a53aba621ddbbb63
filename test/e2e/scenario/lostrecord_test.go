//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRegressionRestore(t *testing.T) {
	run(t, scenario{"undo_and_lost_volumes", undoAndLostVolumes, true})
}

// undoAndLostVolumes undoes a restore on the other host, and then restores a guest that has lost its disk and its record.
func undoAndLostVolumes(e *env) {
	const dir = "/srv/lost"
	defer e.must(e.a, "virtlvm guest stop lost --force; virtlvm guest delete lost; rm -rf "+dir)
	e.must(e.a, "mkdir -p -m 755 "+dir+" && truncate -s 16M "+dir+"/disk.raw")
	e.must(e.a, "virtlvm guest create lost --vg vg_san --memory 32M --network none --image "+dir+"/disk.raw")
	e.must(e.a, "virtlvm backup create lost --to-dir "+dir)
	disks := e.must(e.a, "virsh -q domblklist lost")

	assert.Contains(e, e.must(e.a, "virtlvm backup restore lost"), "virtlvm backup restore lost --undo")
	e.must(e.b, "virtlvm backup restore lost --undo")
	assert.Equal(e, disks, e.must(e.a, "virsh -q domblklist lost"))

	e.must(e.a, "lvremove -qy vg_san/lost-vda vg_san/virtlvm-record-$(virsh -q domuuid lost)")
	assert.Contains(e, e.must(e.a, "virtlvm backup restore lost"), "guest lost is registered")
	e.must(e.b, "virsh -q start lost --paused")
}
