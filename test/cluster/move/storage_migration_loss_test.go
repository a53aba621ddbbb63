package move

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// unfinishedMove runs the job of WithVolumes, with a fault at one step, and leaves the command unfinished.
func unfinishedMove(t *testing.T, at fakevirt.Step, fault error, prepare ...func(*rig.Rig)) (*rig.Rig, *rig.Work) {
	t.Helper()
	r := rig.New(t, "kvm-c")
	for _, h := range r.Cluster.Hosts {
		require.NoError(t, h.LVM.LockStart("vg_two"))
	}
	for _, p := range prepare {
		p(r)
	}
	r.StartVM1()
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepBegun {
			assert.Contains(t, r.Tags("vg_san/vm1"), model.TagSuperseded)
		}
		return map[fakevirt.Step]error{at: fault}[s]
	}
	w := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
	w.Tries(3)
	r.Jobs["kvm-a"].Wait()
	return r, w
}

func recoverVM1(h *cluster.Host) error {
	_, err := recovery.Guest(ctx, h.Node().Deps(), cluster.UUID(1))
	return err
}

func TestStorageMigrationSourceDiesAfterSwitchover(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, "", nil)
	third := r.Cluster.Hosts["kvm-c"]
	r.A.PowerCut()
	r.Expire()
	require.ErrorContains(t, recoverVM1(third), "QEMU process on kvm-b")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, recoverVM1(third), "other disks on kvm-b")
	require.NoError(t, recoverVM1(r.B))
	require.ErrorContains(t, third.Virt.Start(ctx, "vm1"), "out of date")
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	r.BootA()
	w.EndsAs(command.Done)
	r.MigratedWithVolumes()
}

// A guest that is restarted on the destination from its old disk has not arrived there.
func TestStorageMigrationSourceDiesBeforeSwitchover(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerforming, fakevirt.ErrAborted)
	require.Error(t, recoverVM1(r.B), "the guest still runs")
	r.A.PowerCut()
	r.Expire()
	require.NoError(t, recoverVM1(r.B))
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	r.BootA()
	w.EndsAs(command.NotDone)
	assert.Empty(t, r.Tags("vg_san/vm1"))
	assert.False(t, r.Exists("vg_two/vm1"))
}

func TestStorageMigrationBothHostsDie(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, "", nil)
	third := r.Cluster.Hosts["kvm-c"]
	r.A.PowerCut()
	r.B.PowerCut()
	r.Expire()
	require.ErrorContains(t, recoverVM1(third), "kvm-b is down")
	tag := model.Leaving{Command: w.Command.Key, From: "kvm-a", To: "kvm-b"}.Tag()
	require.ErrorContains(t, third.Virt.Start(ctx, "vm1"), "lvchange --deltag virtlvm.superseded --deltag "+tag+" vg_san/vm1")
	_, err := third.Run("lvchange", "--deltag", model.TagSuperseded, "--deltag", tag, "vg_san/vm1")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return third.Virt.Start(ctx, "vm1") == nil }, time.Minute, 10*time.Millisecond)

	// Neither host overrules the administrator when it returns.
	r.B.Boot()
	require.NoError(t, r.B.LVM.LockStart("vg_two"))
	require.ErrorContains(t, recoverVM1(r.B), "nothing on this host's storage shows")
	r.BootA()
	assert.Contains(t, w.EndsAs(command.NotDone), "put back into use")
	assert.Empty(t, r.Tags("vg_san/vm1"))
	assert.Contains(t, fmt.Sprint(r.Tags("vg_two/vm1")), model.TagIncomplete)
}

func TestStorageMigrationOfARegisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
	r.StartVM1()
	r.Completes(api.KindGuestMove, rig.WithVolumes)
	assert.Equal(t, []string{model.TagSuperseded}, r.Tags("vg_san/vm1"))
	assert.Eventually(t, func() bool { return r.B.Mode(model.RecordLV(cluster.UUID(1))) == "ex" }, time.Minute, 5*time.Millisecond)
}

// The source shares no lock with the destination, so only the gate keeps it from continuing on the old disk.
func TestStorageMigrationLosesTheReply(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepSwitched, fakevirt.ErrReplyLost)
	r.Until("the command names the remedy", func() bool { return strings.Contains(w.Tries(1).Reason, "run 'ssh kvm-a virsh destroy vm1'") })
	assert.Equal(t, command.NotYet, w.Tries(1).Outcome)
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	oneSetOfDisks(r, w.End(), true)
}

func TestStorageMigrationLosesTheFinishCall(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrReplyLost)
	oneSetOfDisks(r, failsEventually(w), true)
}

// failsEventually waits for a command that depends on the engine's passes.
func failsEventually(w *rig.Work) command.Verdict {
	var v command.Verdict
	require.Eventually(w.Rig.T, func() bool {
		v = w.Tries(1)
		return v.Outcome == command.NotDone
	}, 2*time.Minute, 50*time.Millisecond)
	return v
}

// libvirt leaves a definition with the copies on the destination, although the guest continues on the source.
func TestStorageMigrationFailsAfterStoringTheDefinition(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrDiesInFinish)
	oneSetOfDisks(r, failsEventually(w), true)
	assert.False(t, r.IsDefined(r.B))
}

// That definition must not become a registered guest's, even if the source fails before the command has ended.
func TestStorageMigrationKeepsWritesAfterAFailedFinish(t *testing.T) {
	suite.Ordinary(t)
	register := func(r *rig.Rig) { r.Completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"}) }
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrDiesInFinish, register)
	r.Until("the source continues", func() bool { return r.GuestState(r.A) == "running" })
	r.Sync()
	r.A.PowerCut()
	r.Expire()
	usesSource := func(h *cluster.Host) bool {
		doc, err := h.Virt.Migratable("vm1", true)
		return err == nil && strings.Contains(string(doc), "/dev/vg_san/vm1")
	}
	r.Until("the destination has the old disk again", func() bool { return usesSource(r.B) })
	assert.True(t, usesSource(r.Cluster.Hosts["kvm-c"]))
	require.NoError(t, recoverVM1(r.B))
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", r.B.Mode("vm1"))
	r.BootA()
	failsEventually(w)
	assert.Empty(t, r.Tags("vg_san/vm1"))
	assert.False(t, r.Exists("vg_two/vm1"))
}
