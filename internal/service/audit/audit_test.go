package audit

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/running"
)

const (
	uuid     = "11111111-2222-4333-8444-000000000001"
	noLogin  = "4294967295"
	nameless = "54321" // no test machine has a user with this ID
)

// fixture is a host with a journal of commands, and a directory that stands for /proc.
type fixture struct {
	*Log
	t *testing.T

	mu        sync.Mutex
	commands  map[int64]api.Command
	published []api.AuditEntry
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, commands: map[int64]api.Command{}}
	quiet := slog.New(slog.DiscardHandler)
	history := clusterlog.New(clusterlog.Options{
		Host: "kvm-a", Path: filepath.Join(t.TempDir(), "log.db"), Now: time.Now, Log: quiet, Identify: func(string) string { return "" },
	})
	t.Cleanup(func() { assert.NoError(t, history.Close()) })
	f.Log = New(Options{
		Host: "kvm-a", History: history, Proc: t.TempDir(), Now: time.Now, Log: quiet, Commands: func() Commands { return f },
		Cluster: members{live: []string{"kvm-a"}},
		Publish: func(e api.AuditEntry) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.published = append(f.published, e)
		},
	})
	return f
}

func (*fixture) AwaitEnd(context.Context, int64) {}

func (f *fixture) View(_ context.Context, id int64, _ bool) (api.Command, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c, found := f.commands[id]; found {
		return c, nil
	}
	return api.Command{}, api.NewError(api.KindNotFound, "no such command")
}

func (f *fixture) List(context.Context, api.CommandFilter) ([]api.Command, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.commands)), nil
}

func (f *fixture) put(c api.Command) api.Command {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commands[c.ID] = c
	return c
}

func (f *fixture) entries(filter api.AuditFilter) []api.LogEntry {
	filter.Limit = 100
	found, err := f.History.Find(api.LogFilter{AuditFilter: filter})
	require.NoError(f.t, err)
	return found
}

// lines returns the matching entries as "USER TYPE OBJECT RESULT".
func (f *fixture) lines(filter api.AuditFilter) (all []string) {
	for _, e := range f.entries(filter) {
		all = append(all, strings.TrimSpace(strings.Join([]string{cmp.Or(e.User, "-"), e.Type, e.Object, e.Result}, " ")))
	}
	return all
}

func (f *fixture) process(pid int, files map[string]string) {
	dir := filepath.Join(f.Proc, strconv.Itoa(pid))
	require.NoError(f.t, os.MkdirAll(dir, 0o700))
	for name, text := range files {
		require.NoError(f.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
}

func TestUserIsThePersonBehindRoot(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for name, c := range map[string]struct {
		login, sudo string
		uid         uint32
		want        string
	}{
		"sudo after a login":     {nameless, "54322", 0, nameless},
		"sudo without a login":   {noLogin, nameless, 0, nameless},
		"root, su and sudo":      {"0", nameless, 0, nameless},
		"root":                   {"0", "", 0, "root"},
		"a service":              {noLogin, "", 54321, nameless},
		"a claim of a mere user": {noLogin, "54322", 54321, nameless},
	} {
		f.process(7, map[string]string{"loginuid": c.login, "environ": "A=b\x00SUDO_UID=" + c.sudo + "\x00"})
		assert.Equal(t, c.want, f.User(7, c.uid), name)
	}
}

func TestEntriesOfCommandsOutliveTheDaemon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		drain := f.put(api.Command{ID: 1, Kind: api.KindHostDrain, Created: time.Now()})
		submit := func(c api.Command) { f.Begin(api.AuditEntry{User: "ann", Command: c.Kind, Object: "x"}).Follow(c) }
		submit(drain)
		time.Sleep(time.Second)
		submit(drain) // with the same idempotency key
		submit(api.Command{ID: 2, Kind: api.KindGuestStop, Created: time.Now()})
		f.Begin(api.AuditEntry{User: "bob", Command: "notify.set", Object: "ops"})
		time.Sleep(time.Second)

		f.Log = New(f.Options)
		go f.Run(t.Context())
		synctest.Wait()
		want := []string{"bob notify.set ops unknown", "ann guest.stop x unknown", "ann host.drain x running"}
		assert.Equal(t, want, f.lines(api.AuditFilter{}))

		drain.Finished, drain.Answer = time.Now(), []byte(`{"guests": [{"guest": "web"}]}`)
		f.put(drain)
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"ann host.drain x succeeded"}, f.lines(api.AuditFilter{Guest: "web"}))
		synctest.Wait()
		assert.Len(t, f.published, 3)
	})
}

func TestHookCallsBecomeEntries(t *testing.T) {
	t.Parallel()
	const start, session = "prepare start started", "0::/user.slice/session-1.scope\n"
	for name, c := range map[string]struct {
		calls, virsh, cgroup string // a call with "!" is refused
		command, end         string
		restarting, panicked bool
		want                 []string
	}{
		"start":         {calls: start, virsh: "start web", want: []string{nameless + " libvirt.start web succeeded"}},
		"another guest": {calls: start, virsh: "start web2", want: []string{"- libvirt.start web succeeded"}},
		"managed save":  {calls: "restore " + start, want: []string{"- libvirt.start web succeeded"}},
		"refused start": {calls: "prepare! stopped release", want: []string{"- libvirt.start web refused"}},
		"failed start":  {calls: "prepare start stopped release", want: []string{"- libvirt.start web failed"}},
		"destroy": {
			calls: "stopped release", virsh: "destroy --domain=" + uuid, want: []string{nameless + " libvirt.stop web succeeded"},
		},
		"migration": {
			calls: "migrate " + start + " pass", virsh: "migrate --live web",
			want: []string{"- guest.migrated web", nameless + " libvirt.migrate web succeeded"},
		},
		"migration in progress": {calls: "migrate " + start, want: []string{"- libvirt.migrate web running"}},
		"cancelled migration": {
			calls: "migrate " + start + " stopped release", end: "destroyed", want: []string{"- libvirt.migrate web failed"},
		},
		"refused migration": {calls: "migrate! " + start, want: []string{"- libvirt.start web succeeded", "- libvirt.migrate web refused"}},
		"beside a backup":   {calls: "stopped release", command: api.KindBackupCreate, want: []string{"- libvirt.stop web succeeded"}},

		"source of a migration": {calls: "stopped release", end: running.EndMigrated},
		"automatic restart":     {calls: start, restarting: true, want: []string{"- guest.restarted web"}},
		"job": {
			calls: start, virsh: "start web", cgroup: "0::/system.slice/virtlvm-job-1.service\n", want: []string{"- guest.started web"},
		},
		"guest.stop":        {calls: "stopped release", command: api.KindGuestStop, want: []string{"- guest.stopped web"}},
		"crash":             {calls: "stopped release", end: running.EndCrashed, virsh: "shutdown web", want: []string{"- guest.crashed web"}},
		"end after a panic": {calls: "stopped release", end: running.EndCrashed, panicked: true, want: []string{"- guest.stopped web"}},
		"repeated calls": {
			calls: start + " started stopped release release", want: []string{"- libvirt.stop web succeeded", "- libvirt.start web succeeded"},
		},
	} {
		f := newFixture(t)
		f.put(api.Command{ID: 1, Kind: c.command, Targets: []string{"web"}})
		f.process(7, map[string]string{
			"comm": "virsh\n", "cmdline": "virsh\x00" + strings.ReplaceAll(c.virsh, " ", "\x00"), "cgroup": cmp.Or(c.cgroup, session),
			"status": "Name:\tvirsh\nUid:\t0\t0\t0\t0\n", "loginuid": nameless,
		})
		v := &Libvirt{
			Log: f.Log, HasCrashed: func(string) bool { return c.panicked },
			Restart: func(string, string) (Restart, bool) { return Restart{}, c.restarting },
		}
		doc := []byte("<domain><name>web</name><uuid>" + uuid + "</uuid></domain>")
		hasRun := !strings.Contains(c.calls, "prepare") || strings.Contains(c.calls, "started")
		for word := range strings.FieldsSeq(c.calls) {
			op, refused := strings.CutSuffix(word, "!")
			call := api.HookCall{Guest: "web", UUID: uuid, Op: op, XML: doc}
			verdict := v.Hook(t.Context(), call, func() api.HookVerdict { // as the engine does
				run := running.Run{ID: "1", End: c.end}
				switch {
				case op == api.OpStarted && strings.HasPrefix(c.calls, "migrate "):
					v.Arriving(call, run, false)
				case op == api.OpStarted:
					v.Started(t.Context(), call, run)
				case op == api.OpRelease && hasRun:
					v.Ended(t.Context(), call, lifecycle.End{Run: run, Corrected: c.end, WasCopy: c.end == running.EndMigrated})
				case op == "pass":
					arrived := running.Guest{Alive: running.Alive}
					v.GuestsObserved(t.Context(), running.Snapshot{ByUUID: map[string]running.Guest{uuid: arrived}})
				}
				return api.HookVerdict{Allow: !refused}
			})
			require.Equal(t, !refused, verdict.Allow)
			v.work.Wait()
		}
		assert.Equal(t, c.want, f.lines(api.AuditFilter{}), name)
	}
}

func TestStartAfterACrashHasTheLengthOfTheOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		v := &Libvirt{
			Log: f.Log, HasCrashed: func(string) bool { return false }, Age: func(api.Stamp) time.Duration { return time.Minute },
			Restart: func(string, string) (Restart, bool) { return Restart{}, false },
		}
		call := api.HookCall{Guest: "web", UUID: uuid, Spooled: true}
		v.Ended(t.Context(), call, lifecycle.End{Run: running.Run{ID: "1", End: "shutdown", Failure: "a signal"}, Corrected: running.EndCrashed})
		time.Sleep(5 * time.Second)
		v.Started(t.Context(), call, running.Run{ID: "2"})
		time.Sleep(time.Hour)
		v.Ended(t.Context(), call, lifecycle.End{Run: running.Run{ID: "2", End: "destroyed"}})
		v.Started(t.Context(), call, running.Run{ID: "3"})

		var summaries []string
		for _, e := range slices.Backward(f.entries(api.AuditFilter{})) {
			summaries = append(summaries, e.Summary())
		}
		const client = "by virsh or another client of libvirt"
		assert.Equal(t, []string{"web has crashed: a signal", client + ", after 1m5s", client, client}, summaries)
	})
}

type members struct{ live, down []string }

func (m members) Membership(context.Context, ...string) (live, down []string, _ error) {
	return m.live, m.down, nil
}
