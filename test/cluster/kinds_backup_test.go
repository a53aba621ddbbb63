package cluster

import (
	"context"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
)

func TestBackupCreateOfStoppedGuest(t *testing.T) {
	suite.Ordinary(t)
	r, b := newRig(t), new(newBackup)
	r.images = &realImages{r: r}
	b.stopped(r)
	r.jobs["kvm-a"].Gate = func(string, int) { assert.Error(t, r.b.Virt.Start(ctx, "vm1")) }
	v := r.mustAsk(r.a, api.KindBackupCreate, b).end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "vda was copied in full because a raw disk")
	qemuTool(t, "qemu-img", "compare", r.data("vg_san/vm1"), b.files(".qcow2")[0])
	r.released(r.a)
}

func TestBackupCreateFails(t *testing.T) {
	suite.Ordinary(t)
	r, b := newRig(t), new(newBackup)
	b.stopped(r)
	planned := r.mustAsk(r.a, api.KindBackupCreate, b)
	r.startVM1()
	assert.Contains(t, planned.end().Reason, "started, stopped or changed")
	for want, args := range map[string]api.BackupCreateArgs{
		"neither running nor defined": {Guest: "none", Dir: b.Dir},
		"absolute path":               {Guest: "vm1", Dir: "backups"},
		"does not exist":              {Guest: "vm1", Dir: b.Dir + "/none"},
	} {
		_, err := r.ask(r.a, api.KindBackupCreate, args)
		assert.ErrorContains(t, err, want)
	}
	_, err := r.ask(r.b, api.KindBackupCreate, b)
	assert.ErrorContains(t, err, "kvm-a")

	r.duringBackup = func(context.Context) error { return syscall.ENOSPC }
	assert.Contains(t, r.mustAsk(r.a, api.KindBackupCreate, b).end().Reason, "no space left")
	assert.Empty(t, b.files(""))
	r.goesOn()
}

func TestBackupCreateCrashes(t *testing.T) {
	suite.Sweep(t)
	b := new(newBackup)
	eachCrash(t, b.running, func(t *testing.T, r *rig) {
		if v := r.mustAsk(r.a, api.KindBackupCreate, b).end(); v.Outcome == command.Done {
			b.complete(r)
		} else {
			require.Empty(t, b.files(""), v.Reason)
		}
		r.goesOn()
	})
}
