package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	"virtlvm/internal/libvirt/domain"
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
	f.Log = New(Options{
		Host: "kvm-a", Dir: t.TempDir(), Proc: t.TempDir(), Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Keep: func() time.Duration { return 48 * time.Hour }, Commands: func() Commands { return f },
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

// lines returns the matching entries as "USER COMMAND OBJECT RESULT".
func (f *fixture) lines(filter api.AuditFilter) (all []string) {
	filter.Limit = cmp.Or(filter.Limit, 100)
	for _, e := range f.Query(f.t.Context(), filter).Entries {
		all = append(all, strings.Join([]string{cmp.Or(e.User, "-"), e.Command, e.Object, e.Result}, " "))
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

		time.Sleep(4 * 24 * time.Hour)
		assert.Empty(t, f.lines(api.AuditFilter{}))
	})
}

func TestQueryCombinesHostsAndFilters(t *testing.T) {
	t.Parallel()
	f, day := newFixture(t), func(n int) time.Time { return time.Date(2027, 1, n, 12, 0, 0, 0, time.UTC) }
	torn := filepath.Join(f.Dir, fileOf(day(1)))
	require.NoError(t, os.WriteFile(torn, []byte(`{"version":2,"id":"a"}`+"\n"+`{"version":1,"id":"b","ti`), 0o600))
	for n, user := range []string{"ann", "bob", "ann"} {
		f.Record(api.AuditEntry{
			Time: day(1 + 2*n), User: user, Command: "c", Object: fmt.Sprint(n), Result: "ok", Guests: []string{user + "-vm"},
		})
	}
	assert.Equal(t, []string{"ann c 2 ok", "ann c 0 ok"}, f.lines(api.AuditFilter{User: "ann"}))
	assert.Equal(t, []string{"bob c 1 ok"}, f.lines(api.AuditFilter{Guest: "bob-vm"}))
	assert.Equal(t, []string{"bob c 1 ok"}, f.lines(api.AuditFilter{Since: day(1).Add(time.Second), Until: day(5).Add(-time.Second)}))

	f.Cluster = members{live: []string{"kvm-b", "kvm-old"}, down: []string{"kvm-down"}}
	f.Peers = api.CallerFunc(func(_ context.Context, host, _ string, _, out any) error {
		if host == "kvm-old" {
			return errors.New("too old")
		}
		*out.(*[]api.AuditEntry) = []api.AuditEntry{{Time: day(4), Command: "elsewhere"}}
		return nil
	})
	all := f.Query(t.Context(), api.AuditFilter{Limit: 2})
	require.Len(t, all.Entries, 2)
	assert.Equal(t, "elsewhere", all.Entries[1].Command)
	assert.True(t, all.More)
	assert.Equal(t, []api.MissedHost{{Host: "kvm-old", Problem: "too old"}, {Host: "kvm-down", Problem: "the host is down"}}, all.Missed)
}

func TestHookCallsBecomeEntries(t *testing.T) {
	t.Parallel()
	const start, session = "prepare start started", "0::/user.slice/session-1.scope\n"
	for name, c := range map[string]struct {
		calls, virsh, cgroup string // a call with "!" is refused
		command              string
		restarting, leaving  bool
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
			calls: "migrate " + start, virsh: "migrate --live web", want: []string{nameless + " libvirt.migrate web succeeded"},
		},
		"refused migration": {calls: "migrate! " + start, want: []string{"- libvirt.start web succeeded", "- libvirt.migrate web refused"}},
		"beside a backup":   {calls: "stopped release", command: api.KindBackupCreate, want: []string{"- libvirt.stop web succeeded"}},

		"source of a migration": {calls: "stopped release", leaving: true},
		"automatic restart":     {calls: start, restarting: true},
		"job":                   {calls: start, virsh: "start web", cgroup: "0::/system.slice/virtlvm-job-1.service\n"},
		"guest.stop":            {calls: "stopped release", command: api.KindGuestStop},
	} {
		f := newFixture(t)
		f.put(api.Command{ID: 1, Kind: c.command, Targets: []string{"web"}})
		f.process(7, map[string]string{
			"comm": "virsh\n", "cmdline": "virsh\x00" + strings.ReplaceAll(c.virsh, " ", "\x00"), "cgroup": cmp.Or(c.cgroup, session),
			"status": "Name:\tvirsh\nUid:\t0\t0\t0\t0\n", "loginuid": nameless,
		})
		v := &Libvirt{Log: f.Log, Restarting: func(string) bool { return c.restarting }, Leaving: func(string) bool { return c.leaving }}
		doc := []byte("<domain><name>web</name><uuid>" + uuid + "</uuid></domain>")
		for call := range strings.FieldsSeq(c.calls) {
			op, refused := strings.CutSuffix(call, "!")
			verdict := v.Hook(t.Context(), api.HookCall{Guest: "web", Op: op, XML: doc}, func() api.HookVerdict {
				return api.HookVerdict{Allow: !refused}
			})
			require.Equal(t, !refused, verdict.Allow)
			if v.work.Wait(); call == "migrate" {
				doc, _ = domain.WithGrant(doc, domain.Grant{ID: "1", From: "kvm-b"})
			}
		}
		assert.Equal(t, c.want, f.lines(api.AuditFilter{}), name)
	}
}

type members struct{ live, down []string }

func (m members) Membership(context.Context, ...string) (live, down []string, _ error) {
	return m.live, m.down, nil
}
