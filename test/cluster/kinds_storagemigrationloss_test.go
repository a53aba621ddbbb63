package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// unfinishedMove runs the job of withVolumes, with a fault at one step, and leaves the command unfinished.
func unfinishedMove(t *testing.T, at fakevirt.Step, fault error, prepare ...func(*rig)) (*rig, *work) {
	t.Helper()
	r := newRig(t, "kvm-c")
	for _, h := range r.c.Hosts {
		require.NoError(t, h.LVM.LockStart("vg_two"))
	}
	for _, p := range prepare {
		p(r)
	}
	r.startVM1()
	r.step = func(s fakevirt.Step) error {
		if s == fakevirt.StepBegun {
			assert.Contains(t, r.tags("vg_san/vm1"), model.TagSuperseded)
		}
		return map[fakevirt.Step]error{at: fault}[s]
	}
	w := r.mustAsk(r.a, api.KindGuestMove, withVolumes)
	w.tries(3)
	r.jobs["kvm-a"].Wait()
	return r, w
}

func recoverVM1(h *Host) error {
	_, err := recovery.Guest(ctx, h.Node().Deps(), UUID(1))
	return err
}

func TestStorageMigrationSourceDiesAfterSwitchover(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, "", nil)
	third := r.c.Hosts["kvm-c"]
	r.a.PowerCut()
	r.expire()
	require.ErrorContains(t, recoverVM1(third), "QEMU process on kvm-b")
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, recoverVM1(third), "other disks on kvm-b")
	require.NoError(t, recoverVM1(r.b))
	require.ErrorContains(t, third.Virt.Start(ctx, "vm1"), "out of date")
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	r.boot()
	w.endsAs(command.Done)
	r.migratedWithVolumes()
}

// A guest that is restarted on the destination from its old disk has not arrived there.
func TestStorageMigrationSourceDiesBeforeSwitchover(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerforming, fakevirt.ErrAborted)
	require.Error(t, recoverVM1(r.b), "the guest still runs")
	r.a.PowerCut()
	r.expire()
	require.NoError(t, recoverVM1(r.b))
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	r.boot()
	w.endsAs(command.NotDone)
	assert.Empty(t, r.tags("vg_san/vm1"))
	assert.False(t, r.exists("vg_two/vm1"))
}

func TestStorageMigrationBothHostsDie(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, "", nil)
	third := r.c.Hosts["kvm-c"]
	r.a.PowerCut()
	r.b.PowerCut()
	r.expire()
	require.ErrorContains(t, recoverVM1(third), "kvm-b is down")
	tag := model.Leaving{Command: w.c.Key, From: "kvm-a", To: "kvm-b"}.Tag()
	require.ErrorContains(t, third.Virt.Start(ctx, "vm1"), "lvchange --deltag virtlvm.superseded --deltag "+tag+" vg_san/vm1")
	_, err := third.Run("lvchange", "--deltag", model.TagSuperseded, "--deltag", tag, "vg_san/vm1")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return third.Virt.Start(ctx, "vm1") == nil }, time.Minute, 10*time.Millisecond)

	// Neither host overrules the administrator when it returns.
	r.b.Boot()
	require.NoError(t, r.b.LVM.LockStart("vg_two"))
	require.ErrorContains(t, recoverVM1(r.b), "nothing on this host's storage shows")
	r.boot()
	assert.Contains(t, w.endsAs(command.NotDone), "put back into use")
	assert.Empty(t, r.tags("vg_san/vm1"))
	assert.Contains(t, fmt.Sprint(r.tags("vg_two/vm1")), model.TagIncomplete)
}

func TestStorageMigrationOfARegisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
	r.startVM1()
	r.completes(api.KindGuestMove, withVolumes)
	assert.Equal(t, []string{model.TagSuperseded}, r.tags("vg_san/vm1"))
	assert.Eventually(t, func() bool { return r.b.Mode(model.RecordLV(UUID(1))) == "ex" }, time.Minute, 5*time.Millisecond)
}

// The source shares no lock with the destination, so only the gate keeps it from continuing on the old disk.
func TestStorageMigrationLosesTheReply(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepSwitched, fakevirt.ErrReplyLost)
	assert.Contains(t, w.tries(1).Reason, "kvm-a (paused) and kvm-b (running)")
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	r.oneSetOfDisks(w.end(), true)
}

func TestStorageMigrationLosesTheFinishCall(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrReplyLost)
	r.oneSetOfDisks(w.failsEventually(), true)
}

// failsEventually waits for a command that depends on the engine's passes.
func (w *work) failsEventually() command.Verdict {
	var v command.Verdict
	require.Eventually(w.r.t, func() bool {
		v = w.tries(1)
		return v.Outcome == command.NotDone
	}, 2*time.Minute, 50*time.Millisecond)
	return v
}

// libvirt leaves a definition with the copies on the destination, although the guest continues on the source.
func TestStorageMigrationFailsAfterStoringTheDefinition(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrDiesInFinish)
	r.oneSetOfDisks(w.failsEventually(), true)
	assert.False(t, r.isDefined(r.b))
}

// That definition must not become a registered guest's, even if the source fails before the command has ended.
func TestStorageMigrationKeepsWritesAfterAFailedFinish(t *testing.T) {
	suite.Ordinary(t)
	register := func(r *rig) { r.completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"}) }
	r, w := unfinishedMove(t, fakevirt.StepPerformed, fakevirt.ErrDiesInFinish, register)
	r.until("the source continues", func() bool { return r.guestState(r.a) == "running" })
	r.sync()
	r.a.PowerCut()
	r.expire()
	usesSource := func(h *Host) bool {
		doc, err := h.Virt.Migratable("vm1", true)
		return err == nil && strings.Contains(string(doc), "/dev/vg_san/vm1")
	}
	r.until("the destination has the old disk again", func() bool { return usesSource(r.b) })
	assert.True(t, usesSource(r.c.Hosts["kvm-c"]))
	require.NoError(t, recoverVM1(r.b))
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", r.b.Mode("vm1"))
	r.boot()
	w.failsEventually()
	assert.Empty(t, r.tags("vg_san/vm1"))
	assert.False(t, r.exists("vg_two/vm1"))
}
