package cluster

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/cluster/suite"
)

func (v virtOf) ForgetCheckpoints(_ context.Context, uuid, _ string) error {
	return v.call(uuid, func(string) error { return nil })
}

func (v virtOf) ChangedSince(_ context.Context, uuid, _ string) (int64, error) {
	return 0, v.call(uuid, func(string) error { return nil })
}

func (v virtOf) AbortJob(ctx context.Context, uuid string) error {
	return v.call(uuid, func(name string) error { return v.h.Virt.BackupEnd(ctx, name, "") })
}

func (v virtOf) ResumeAfterNoSpace(_ context.Context, uuid string, _ func(string) bool) (bool, error) {
	return false, v.call(uuid, func(string) error { return nil })
}

func (v virtOf) ActivateDisks(_ context.Context, uuid string) error {
	return v.call(uuid, func(string) error { return nil })
}

// newBackup is a backup.create of vm1.
type newBackup struct{ api.BackupCreateArgs }

func (b *newBackup) stopped(r *rig) { b.Guest, b.Dir = "vm1", r.t.TempDir() }

func (b *newBackup) running(r *rig) {
	b.stopped(r)
	r.startVM1()
}

func (b *newBackup) files(suffix string) []string {
	all, _ := filepath.Glob(b.Dir + "/vm1/[0-9]*" + suffix)
	return all
}

func (b *newBackup) complete(r *rig) { assert.Len(r.t, b.files(".manifest.json"), 1) }

// storageDaemon runs the real program on the files behind the active devices of a host.
func storageDaemon(ctx context.Context, h *Host, argv []string, stderr io.Writer) int {
	code, _ := new(hostfile.FS).Run(ctx, nil, onFiles(h, argv), io.Discard, stderr) // it ends by cancellation
	return code
}

// onFiles replaces the devices in the arguments of qemu-storage-daemon with the files behind them.
func onFiles(h *Host, argv []string) (args []string) {
	for _, arg := range argv {
		args = append(args, strings.NewReplacer("host_device", "file", `"direct":true`, `"direct":false`, `"/dev/vg_`, `"`+h.dir+"/dev/vg_").Replace(arg))
	}
	return args
}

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
