package guest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

var pauseVM1 = api.PauseArgs{Guest: "vm1"}

func TestPauseAndResumeFromAnyHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		assert.Contains(t, s.Submit("kvm-b", api.KindGuestResume, pauseVM1).Error, "virtlvm guest start vm1")
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		for range 2 {
			assert.Equal(t, "guest vm1 is paused on kvm-a", s.Submit("kvm-b", api.KindGuestPause, pauseVM1).Outcome)
		}
		assert.Contains(t, s.Submit("kvm-b", api.KindGuestReboot, api.StopArgs{Guest: "vm1"}).Error, "'virtlvm guest resume vm1'")

		s.Must(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b"})
		for range 2 {
			assert.Equal(t, "guest vm1 is running on kvm-b", s.Submit("kvm-a", api.KindGuestResume, pauseVM1).Outcome)
		}
		require.NoError(t, s.B.Virt.Panic(ctx, "vm1"))
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestResume, pauseVM1).Error, "has crashed")
	})
}

func TestResumeWaitsForASwitchOfDisks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Completes(api.KindGuestPause, pauseVM1)
	uuid := r.Definition().UUID
	r.AddVolume("vg_two", "target", rig.Size)
	work := activation.Owner{Key: "switch", Guest: uuid} // the engine lifts a bar whose command holds nothing
	_, err := r.A.Engine().Acquire(ctx, work, "vg_two/target", model.RoleMirror)
	require.NoError(t, err)
	require.NoError(t, r.A.Engine().BarResume(uuid, "a test"))
	_, err = r.Ask(r.A, api.KindGuestResume, pauseVM1)
	require.ErrorContains(t, err, "switching its disks")

	require.NoError(t, r.A.Engine().ReleaseHolds(ctx, work.Key))
	require.NoError(t, r.A.Engine().AllowResume(uuid))
	v := r.MustAsk(r.A, api.KindGuestResume, pauseVM1).End()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
}

func TestNoPauseOrResumeDuringAMigration(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	refusals := 0
	r.Step = func(step fakevirt.Step) error {
		if step != fakevirt.StepPerforming {
			return nil
		}
		for _, kind := range []string{api.KindGuestPause, api.KindGuestResume} {
			_, err := r.Ask(r.A, kind, pauseVM1)
			assert.ErrorContains(t, err, "active libvirt job (migration out)")
			refusals++
		}
		return nil
	}
	r.Completes(api.KindGuestMigrate, rig.MigrateArgs)
	assert.Equal(t, 2, refusals)
}

type unreachableVirt struct{ deps.Virt }

func (unreachableVirt) SetPaused(context.Context, string, bool) error { return cluster.ErrLibvirtFails }

// A pause that waited for libvirt would stop the guest whenever libvirt returns.
func TestPauseDoesNotWaitForLibvirt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestPause, pauseVM1)
	d := r.A.Node().Deps()
	d.Virt = unreachableVirt{d.Virt}

	verdict, err := all.All(d)[api.KindGuestPause].Finish(ctx, w.Command, command.Status{State: command.Ended})
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, verdict.Outcome)
	assert.Equal(t, "cannot pause guest vm1: libvirt cannot be reached", verdict.Reason)
}
