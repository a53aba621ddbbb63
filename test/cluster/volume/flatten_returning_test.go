package volume

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The executor of an idle flatten fails before its job copies anything. When it returns, the header is flat because of a
// block pull on another host, which then fails before the pull is flushed.
func TestReturningFlattenKeepsTheLinkOfAnotherPull(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	w := m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs)
	w.Begun = true
	m.A.PowerCut()
	m.Expire()
	m.StartOn(m.B)
	m.B.StopDaemon()
	require.NoError(t, m.BlockPull(m.B, "vm1", "vda"))

	m.BootA()
	w.Command.Rebooted = true
	verdict := w.End()
	assert.Equal(t, command.NotDone, verdict.Outcome, verdict.Reason)
	assert.NotEmpty(t, m.LookUp("vg_san/top").TagsWith(model.TagLink))

	m.B.PowerCut()
	m.Expire()
	m.StartOn(m.A)
	runsWith(m, m.A, 2)
}

// The job has succeeded before its host fails.
func TestReturningFlattenAfterItsJob(t *testing.T) {
	suite.Ordinary(t)
	t.Run("untouched", func(t *testing.T) {
		m := rig.LinkedClone(rig.New(t), false)
		m.RunOnce(m.A) // which leaves a link tag
		awaitRelease(m)
		verdict := comesBack(m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs), func() {})
		require.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
		verifyFlat(m)
	})
	t.Run("an overlay again", func(t *testing.T) {
		m := rig.LinkedClone(rig.New(t), false)
		verdict := comesBack(m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs), func() {
			rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-F", "raw", "-b", "/dev/vg_san/vm1", m.Data("vg_san/top"))
		})
		assert.Equal(t, command.NotDone, verdict.Outcome, verdict.Reason)
		assert.NotEmpty(t, m.LookUp("vg_san/top").TagsWith(model.TagBacking))
	})
}

// Each command that volume flatten advises for a template works, and is needed.
func TestFlattenAdviceForTemplates(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/top"})
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, "run 'virtlvm volume template --undo vg_san/top' first")
	m.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/top", Undo: true})

	assert.Contains(t, m.Completes(api.KindVolumeFlatten, rig.FlattenArgs), "first run 'virtlvm volume template --undo vg_san/vm1'")
	m.Rejects(api.KindVolumeFlatten, api.FlattenArgs{Volume: "vg_san/vm1"}, "has no backing image, so there is nothing to flatten")
	m.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"}, "a template")
	m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
	m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	verifyFlat(m)
}
