package step

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/rpc"
)

// scriptedLibvirt expects a sequence of calls, each written as "call" or "call:reply". A trailing "!" stops the step
// during that call.
type scriptedLibvirt struct {
	Libvirt
	t      *testing.T
	script []string
	stop   func()
	mu     sync.Mutex // the deadline of a freeze thaws during another call
}

func (l *scriptedLibvirt) query(ctx context.Context, call string) (rpc.Job, error) {
	l.mu.Lock()
	require.NotEmpty(l.t, l.script, "unexpected %s", call)
	next, stop := strings.CutSuffix(l.script[0], "!")
	want, reply, _ := strings.Cut(next, ":")
	require.Equal(l.t, want, call)
	l.script = l.script[1:]
	l.mu.Unlock()
	if stop {
		l.stop()
		synctest.Wait()
	}
	require.NoError(l.t, ctx.Err(), "a signal must not interrupt %s", call)
	if reply == "hang" {
		<-ctx.Done()
	}
	jobs := map[string]rpc.Job{
		"running": {Active: true, Backup: true}, "completed": {Backup: true, Completed: true}, "failed": {Backup: true, Error: "no space"},
		"migrating": {Active: true}, "migrated": {Completed: true},
	}
	errs := map[string]error{"error": errInjected, "hang": ctx.Err(), "off": libvirt.Error{Code: uint32(libvirt.ErrOperationInvalid)}}
	errs["none"] = rpc.ErrNotFrozen
	return jobs[reply], errs[reply]
}

func (l *scriptedLibvirt) call(ctx context.Context, call string) error {
	_, err := l.query(ctx, call)
	return err
}

func (l *scriptedLibvirt) Freeze(ctx context.Context, _ string) error { return l.call(ctx, "freeze") }

func (l *scriptedLibvirt) Thaw(ctx context.Context, _ string) error { return l.call(ctx, "thaw") }

func (l *scriptedLibvirt) AbortJob(ctx context.Context, _ string) error { return l.call(ctx, "abort") }

func (l *scriptedLibvirt) BeginBackup(ctx context.Context, uuid, doc string) error {
	assert.Equal(l.t, []string{"UUID", "<domainbackup/>"}, []string{uuid, doc})
	return l.call(ctx, "begin")
}

func (l *scriptedLibvirt) JobStats(ctx context.Context, _ string) (rpc.Job, error) {
	return l.query(ctx, "poll")
}

func (l *scriptedLibvirt) CompletedJob(ctx context.Context, _ string) (rpc.Job, error) {
	return l.query(ctx, "result")
}

func TestBackup(t *testing.T) {
	const done, both = " poll result:completed", "frozen\nthawed\n"
	outage := strings.Repeat(" poll:error ", maxFailedPolls)
	for name, tt := range map[string]struct {
		script         string
		code           int
		stdout, stderr string
	}{
		"no agent":                   {"begin poll:running" + done, 0, "", ""},
		"frozen":                     {"freeze begin thaw" + done, 0, both, ""},
		"late thaw":                  {"freeze begin " + strings.Repeat("thaw:error ", 5) + "poll:running thaw:hang poll:running thaw poll:running" + done, 0, both, "virsh domfsthaw UUID"},
		"freeze fails":               {"freeze:error begin thaw" + done, 0, "thawed\n", "injected"},
		"VSS gives up":               {"freeze begin thaw:error thaw:none" + done, 0, "frozen\nexpired\nthawed\n", ""},
		"thawed by somebody else":    {"freeze begin thaw:none" + done, 0, "frozen\nexpired\nthawed\n", ""},
		"nothing to freeze":          {"freeze:error begin thaw:none" + done, 0, "thawed\n", "injected"},
		"freeze hangs":               {"freeze:hang begin thaw" + done, 0, "thawed\n", "deadline"},
		"begin fails":                {"freeze begin:error thaw:error thaw", 1, both, "injected"},
		"libvirtd restarts":          {"begin" + outage + "poll:running" + outage + done, 0, "", ""},
		"libvirtd stays down":        {"begin" + outage + "poll:error", 1, "", "injected"},
		"result lost":                {"begin poll result", 1, "", "no longer has the result"},
		"result unreadable":          {"begin poll result:error", 1, "", "injected"},
		"result of another job":      {"begin poll result:migrated", 1, "", "no longer has the result"},
		"backup fails":               {"begin poll result:failed", 1, "", "the backup failed: no space"},
		"guest stops":                {"begin poll:running poll:off", 1, "", "the guest stopped"},
		"signal during freeze":       {"freeze! thaw", 143, both, ""},
		"signal during begin":        {"freeze begin! thaw poll:running abort poll", 143, both, ""},
		"signal while begin hangs":   {"freeze begin:hang! thaw", 143, "frozen\nexpired\nthawed\n", ""},
		"abort is repeated":          {"begin poll:running! abort:error poll:error poll:running abort poll", 143, "", "injected"},
		"another job is not aborted": {"begin! poll:migrating", 143, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				l := &scriptedLibvirt{t: t, script: strings.Fields(tt.script), stop: cancel}
				code, stdout, stderr := runStep(ctx, Host{Libvirt: l}, BackupStep("UUID", "<domainbackup/>", strings.HasPrefix(tt.script, "freeze")))
				assert.Equal(t, tt.code, code, stderr)
				assert.Equal(t, tt.stdout, stdout)
				assert.Contains(t, stderr, tt.stderr)
				assert.Empty(t, l.script)
			})
		})
	}
}

func TestBackupXML(t *testing.T) {
	const path = "/srv/it's <here>.img"
	doc, err := rpc.BackupXML(rpc.BackupDisk{Target: "vda", To: path, Format: "qcow2", Encryption: api.Encryption{Format: "luks", UUID: "u"}})
	require.NoError(t, err)
	var backup libvirtxml.DomainBackup
	require.NoError(t, backup.Unmarshal(doc))
	disk := backup.Push.Disks.Disks[0]
	assert.Equal(t, []string{"vda", "qcow2", path, "u"}, []string{disk.Name, disk.Driver.Type, disk.Target.File.File, disk.Target.Encryption.Secrets[0].UUID})
}

func TestFreezeHasADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		var out strings.Builder
		b, l := backup{UUID: "UUID", XML: "<domainbackup/>", Freeze: true}, slowLibvirt{thawed: make(chan time.Time, 1)}
		began := time.Now()
		require.NoError(t, b.start(ctx, Host{Libvirt: l, Stdout: &out}))
		assert.Equal(t, freezeLimit, (<-l.thawed).Sub(began))
		assert.False(t, b.frozen)
	})
}

// slowLibvirt takes long to begin a backup.
type slowLibvirt struct {
	Libvirt
	thawed chan time.Time
}

func (slowLibvirt) Freeze(context.Context, string) error { return nil }

func (l slowLibvirt) Thaw(context.Context, string) error {
	l.thawed <- time.Now()
	return nil
}

func (slowLibvirt) BeginBackup(context.Context, string, string) error {
	time.Sleep(10 * time.Minute)
	return nil
}

// What was read after somebody else ended the job may be newer than the backup.
func TestPullNeedsItsJobUntilTheEnd(t *testing.T) {
	for script, want := range map[string]string{"poll:running abort poll": "<nil>", "poll": "was aborted", "poll:off": "guest stopped"} {
		synctest.Test(t, func(t *testing.T) {
			h := Host{Libvirt: &scriptedLibvirt{t: t, script: strings.Fields(script)}, Sleep: wait.Sleep}
			assert.Contains(t, fmt.Sprint(new(backup).pull(t.Context(), h, func(context.Context) error { return nil })), want)
		})
	}
}
