package move

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// pausedWithState submits the migration with volumes of a guest whose definition and NVRAM are sent ahead.
func pausedWithState(t *testing.T) (*rig.Rig, *rig.Work) {
	t.Helper()
	r := rig.NewWithGuestState(t)
	r.StartVM1()
	require.NoError(t, r.A.Virt.Suspend(ctx, "vm1"))
	return r, r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
}

func TestStorageMigrationWithdrawsTheDefinitionAfterAFailedLaunch(t *testing.T) {
	suite.Ordinary(t)
	r, w := pausedWithState(t)
	r.Kill.Arm(0, "start job", false)
	r.Until("the launch is interrupted", func() bool {
		w.Tries(1)
		return r.Kill.Hit != ""
	})
	require.True(t, r.IsDefined(r.B))

	w.Cancel("by the operator")
	w.EndsAs(command.NotDone)
	assert.False(t, r.IsDefined(r.B))
	r.HasGuest(r.A)
}

// The destination's definition is the evidence that the guest may have written the copies.
func TestStorageMigrationKeepsTheDefinitionThatUsesTheCopies(t *testing.T) {
	suite.Ordinary(t)
	r, w := pausedWithState(t)
	r.Step = func(step fakevirt.Step) error {
		return map[fakevirt.Step]error{fakevirt.StepSwitched: fakevirt.ErrReplyLost}[step]
	}
	runMigrationJob(r, w)
	r.A.PowerCut()
	r.Expire()
	r.Until("the guest runs on the copy", func() bool { return r.B.Virt.Resume(ctx, "vm1") == nil })
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))

	r.BootA()
	assert.Contains(t, w.Tries(2).Reason, "may have run on both")
	assert.True(t, r.Exists("vg_two/vm1"))
	assert.True(t, r.IsDefined(r.B))
}
