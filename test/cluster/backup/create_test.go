package backup

import (
	"context"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestBackupCreateOfStoppedGuest(t *testing.T) {
	suite.Ordinary(t)
	r, b := rig.New(t), new(rig.Backup)
	r.Images = &rig.RealImages{Rig: r}
	b.Stopped(r)
	r.Jobs["kvm-a"].Gate = func(string, int) {
		assert.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "is held exclusively by kvm-a, where it is used by command")
	}
	v := r.MustAsk(r.A, api.KindBackupCreate, b).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "vda was copied in full because a raw disk")
	rig.QEMUTool(t, "qemu-img", "compare", r.Data("vg_san/vm1"), b.Files(".qcow2")[0])
	r.Released(r.A)
}

func TestBackupCreateFails(t *testing.T) {
	suite.Ordinary(t)
	r, b := rig.New(t), new(rig.Backup)
	b.Stopped(r)
	planned := r.MustAsk(r.A, api.KindBackupCreate, b)
	r.StartVM1()
	assert.Contains(t, planned.End().Reason, "started, stopped or changed")
	for want, args := range map[string]api.BackupCreateArgs{
		"neither running nor defined": {Guest: "none", Dir: b.Dir},
		"absolute path":               {Guest: "vm1", Dir: "backups"},
		"does not exist":              {Guest: "vm1", Dir: b.Dir + "/none"},
	} {
		_, err := r.Ask(r.A, api.KindBackupCreate, args)
		assert.ErrorContains(t, err, want)
	}
	_, err := r.Ask(r.B, api.KindBackupCreate, b)
	assert.ErrorContains(t, err, "kvm-a")

	r.DuringBackup = func(context.Context) error { return syscall.ENOSPC }
	assert.Contains(t, r.MustAsk(r.A, api.KindBackupCreate, b).End().Reason, "no space left")
	assert.Empty(t, b.Files(""))
	r.GoesOn()
}

func TestBackupCreateCrashes(t *testing.T) {
	suite.Sweep(t)
	b := new(rig.Backup)
	rig.EachCrash(t, b.Running, func(t *testing.T, r *rig.Rig) {
		if v := r.MustAsk(r.A, api.KindBackupCreate, b).End(); v.Outcome == command.Done {
			b.Complete(r)
		} else {
			require.Empty(t, b.Files(""), v.Reason)
		}
		r.GoesOn()
	})
}
