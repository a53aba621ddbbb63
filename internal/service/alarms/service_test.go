package alarms

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/notify"
)

func TestSending(t *testing.T) {
	simulate(t, "nothing runs without a target", func(t *testing.T, w *world) {
		time.Sleep(time.Hour)
		w.with(func() { assert.Zero(t, w.observed) })
	})
	simulate(t, "one host sends an alarm and its end once", func(_ *testing.T, w *world) {
		w.set("ops")
		w.raise("b", "backup/daily")
		w.raise("c", "backup/daily")
		w.expect(limit, "a: raised backup/daily")
		w.raise("b")
		w.expect(time.Hour)
		w.raise("c")
		w.expect(limit, "a: cleared backup/daily")
	})
	simulate(t, "a successor ends what its predecessor raised", func(_ *testing.T, w *world) {
		w.set("ops")
		w.raise("c", "backup/daily")
		w.expect(limit, "a: raised backup/daily")
		w.off("a")
		w.expect(limit, "b: raised host/a")
		w.raise("c")
		w.expect(limit, "b: cleared backup/daily")
		w.start("a")
		w.expect(limit, "b: cleared host/a")
		w.expect(time.Hour)
	})
	simulate(t, "restarts of all daemons repeat and lose nothing", func(_ *testing.T, w *world) {
		w.set("ops")
		w.raise("c", "backup/daily")
		w.expect(limit, "a: raised backup/daily")
		for _, name := range []string{"a", "b", "c"} {
			w.off(name)
			w.start(name)
		}
		w.expect(time.Hour)
		w.raise("c")
		w.expect(limit, "a: cleared backup/daily")
	})
	simulate(t, "a daemon that keeps restarting is not the sender", func(t *testing.T, w *world) {
		w.set("ops")
		w.raise("c", "backup/daily")
		for range 6 {
			w.off("a")
			w.start("a")
			time.Sleep(20 * time.Second)
		}
		assert.Equal(t, []string{"b: raised backup/daily"}, w.take("ops"))
	})
	simulate(t, "the alarms of a silent host end only with its removal", func(_ *testing.T, w *world) {
		w.set("ops")
		w.raise("c", "database/c")
		w.expect(limit, "a: raised database/c")
		w.off("c")
		w.expect(time.Hour, "a: raised host/c")
		w.with(func() { w.removed = "c" })
		w.expect(limit, "a: cleared database/c, cleared host/c")
	})
	simulate(t, "without the SAN, hosts remember each other and end nothing that needs it", func(t *testing.T, w *world) {
		w.set("ops")
		w.raise("b", "restart/vm1")
		w.expect(limit, "a: raised restart/vm1")
		w.with(func() { w.noSAN = true })
		w.raise("b")
		w.expect(limit, "a: raised storage/a, raised storage/b, raised storage/c")
		w.off("b")
		w.start("b")
		stored, err := w.hosts["b"].Set(t.Context(), target("ops"))
		require.NoError(t, err)
		assert.Equal(t, api.Replication{Hosts: []string{"b", "a", "c"}}, stored)
		w.expect(time.Hour)
	})
	simulate(t, "a host that answers without its SAN has not recovered", func(t *testing.T, w *world) {
		w.set("ops")
		w.off("c")
		w.expect(limit, "a: raised host/c")
		w.with(func() { w.noSAN = true })
		w.start("c")
		time.Sleep(time.Hour)
		assert.NotContains(t, fmt.Sprint(w.take("ops")), "cleared")
		w.with(func() { w.noSAN = false })
		w.expect(limit, "a: cleared host/c, cleared storage/a, cleared storage/b, cleared storage/c")
	})
	simulate(t, "short conditions and the reboot of a drained host are not sent", func(_ *testing.T, w *world) {
		w.with(func() { w.hosts["a"].drained = true })
		w.set("ops")
		w.raise("b", "pending/b/vg/a")
		w.expect(20 * time.Second)
		w.raise("b")
		w.off("a")
		w.expect(10 * time.Minute)
		w.start("a")
		w.expect(time.Hour)
		w.off("a")
		w.expect(time.Hour, "b: raised host/a")
	})
	simulate(t, "a warning that becomes critical is sent again", func(_ *testing.T, w *world) {
		w.set("ops")
		w.with(func() {
			w.hosts["b"].alarms = []api.Alarm{{Key: "x/b", Severity: api.SeverityWarning, Hosts: []string{"b"}}}
		})
		w.expect(limit, "a: raised x/b")
		w.raise("b", "x/b")
		w.expect(limit, "a: raised x/b")
	})
	simulate(t, "a storm is one message", func(t *testing.T, w *world) {
		w.set("ops")
		for i := range 50 {
			w.hosts["c"].Restarted(fmt.Sprint("vm", i), "restarted")
			time.Sleep(400 * time.Millisecond)
		}
		time.Sleep(limit)
		messages := w.take("ops")
		require.Len(t, messages, 1)
		assert.Equal(t, 50, strings.Count(messages[0], "restarted"))
	})
	simulate(t, "a restart is sent although the sender fails", func(t *testing.T, w *world) {
		w.set("ops")
		w.off("a")
		w.hosts["c"].Restarted("vm1", "restarted")
		time.Sleep(limit)
		assert.Contains(t, fmt.Sprint(w.take("ops")), "b: restarted vm1")
	})
	simulate(t, "another host delivers if the sender cannot", func(_ *testing.T, w *world) {
		w.set("ops")
		w.with(func() { w.refuse = func(host, _ string) bool { return host == "a" } })
		w.raise("c", "backup/daily")
		w.expect(limit, "b: raised backup/daily")
		w.expect(time.Hour)
	})
	simulate(t, "a dead target delays no other, is an alarm, and catches up", func(t *testing.T, w *world) {
		w.set("dead", "ops")
		w.with(func() { w.refuse = func(_, target string) bool { return target == "dead" } })
		w.raise("c", "backup/daily")
		w.expect(time.Minute, "a: raised backup/daily")
		w.expect(limit, "a: raised notify/dead")
		w.raise("c")
		w.expect(time.Hour, "a: cleared backup/daily")
		targets, err := w.hosts["c"].Targets()
		require.NoError(t, err)
		assert.Equal(t, "a: no response in time", targets[0].Problem)
		w.with(func() {
			assert.Less(t, w.attempts, 60)
			w.refuse = nil
		})
		w.expect(maxBackoff+limit, "a: cleared notify/dead")
		assert.Contains(t, w.take("dead")[0], ": raised backup/daily, raised notify/dead, cleared backup/daily")
	})
	simulate(t, "hosts that disagree on who is reachable do not alternate", func(t *testing.T, w *world) {
		w.set("ops")
		w.with(func() { w.cut = func(from, to string) bool { return from == "b" && to == "a" } })
		w.expect(time.Hour)
		w.with(func() { w.cut = func(from, to string) bool { return from == "a" && to == "b" } })
		time.Sleep(time.Hour)
		assert.Equal(t, []string{"a: raised host/b"}, w.take("ops"))
	})
	simulate(t, "heartbeats", func(t *testing.T, w *world) {
		ops := target("ops")
		ops.HeartbeatSeconds = 600
		_, err := w.hosts["c"].Set(t.Context(), ops)
		require.NoError(t, err)
		w.expect(25*time.Minute, "a: heartbeat", "a: heartbeat", "a: heartbeat")
	})
}

func TestSettings(t *testing.T) {
	names := func(t *testing.T, h *host) (all []string) {
		targets, err := h.Targets()
		require.NoError(t, err)
		for _, target := range targets {
			all = append(all, target.Name)
		}
		return all
	}
	simulate(t, "a silence postpones an alarm", func(t *testing.T, w *world) {
		w.set("ops")
		_, err := w.hosts["c"].Silence(t.Context(), api.SilenceRequest{Key: "backup/daily", Seconds: 3600})
		require.NoError(t, err)
		w.raise("b", "backup/daily")
		w.expect(59 * time.Minute)
		assert.WithinDuration(t, time.Now().Add(time.Minute), w.hosts["a"].Alarms(t.Context())[0].SilencedUntil, 0)
		w.expect(limit, "a: raised backup/daily")
		_, err = w.hosts["c"].Unsilence(t.Context(), api.UnsilenceRequest{Key: "backup/daily"})
		assert.Equal(t, api.KindNotFound, api.KindOf(err))
	})
	simulate(t, "a host that was down gets the rclone configuration without any target", func(t *testing.T, w *world) {
		w.off("a")
		_, err := w.hosts["c"].SetRemotes(t.Context(), api.BackupRemotesRequest{Config: "[far]\ntype = crypt\n"})
		require.NoError(t, err)
		w.start("a")
		w.expect(limit)
		remotes, err := w.hosts["a"].Remotes()
		require.NoError(t, err)
		assert.Equal(t, []api.BackupRemote{{Name: "far", Type: "crypt", Encrypted: true}}, remotes)
		info, err := os.Stat(filepath.Join(w.dir, "rclone.conf"))
		require.NoError(t, err)
		assert.EqualValues(t, 0o600, info.Mode().Perm())
	})
	simulate(t, "a host that was down catches up, and revives nothing", func(t *testing.T, w *world) {
		w.set("old")
		w.off("a")
		w.set("ops")
		stored, err := w.hosts["c"].Delete(t.Context(), api.NotifyNameRequest{Name: "old"})
		require.NoError(t, err)
		assert.Equal(t, api.Replication{Hosts: []string{"c", "b"}, Missed: []api.MissedHost{{Host: "a", Problem: "cannot reach a"}}}, stored)
		w.off("c")
		require.NoError(t, os.Remove(filepath.Join(w.dir, "c")))
		w.start("a")
		w.start("c")
		time.Sleep(limit)
		for name, h := range w.hosts {
			assert.Equal(t, []string{"ops"}, names(t, h), name)
			info, err := os.Stat(h.Path)
			require.NoError(t, err)
			assert.Equal(t, os.FileMode(0o600), info.Mode())
		}
	})
	simulate(t, "a new target learns of the current alarms", func(t *testing.T, w *world) {
		w.raise("b", "backup/daily")
		w.set("ops")
		w.set("new")
		assert.Equal(t, []string{"a: raised backup/daily"}, w.take("new"))
		results, err := w.hosts["b"].Test(t.Context(), api.NotifyNameRequest{Name: "new"})
		require.NoError(t, err)
		assert.Equal(t, []api.NotifyTest{{Host: "b"}, {Host: "a"}, {Host: "c"}}, results)
		assert.ElementsMatch(t, []string{"a: test", "b: test", "c: test"}, w.take("new"))
	})
	for content, problem := range map[string]string{`{"version":2,"targets":[]}`: "from a newer release", `{"version":1,"secret`: "damaged", ``: "damaged"} {
		simulate(t, "a file that is "+problem+" is kept", func(t *testing.T, w *world) {
			path := filepath.Join(w.dir, "a")
			require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
			w.set("ops")
			assert.Equal(t, []string{"b: raised settings/a"}, w.take("ops"))
			_, err := w.hosts["a"].Set(t.Context(), target("more"))
			require.ErrorContains(t, err, problem)
			kept, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.Equal(t, content, string(kept))
			require.NoError(t, os.Remove(path))
			time.Sleep(limit)
			assert.Equal(t, []string{"ops"}, names(t, w.hosts["a"]))
		})
	}
	simulate(t, "a file that cannot be written stops nothing", func(t *testing.T, w *world) {
		w.set("ops")
		require.NoError(t, os.RemoveAll(w.dir))
		require.NoError(t, os.WriteFile(w.dir, nil, 0o600))
		w.raise("b", "backup/daily")
		time.Sleep(3 * limit)
		assert.Regexp(t, "^.a: raised backup/daily.* a: raised settings/a", fmt.Sprint(w.take("ops")))
	})
	simulate(t, "invalid silences", func(t *testing.T, w *world) {
		for _, q := range []api.SilenceRequest{{Seconds: 1}, {Key: "a is down", Seconds: 1}, {Key: "host/a"}, {Key: "host/a", Seconds: 1 << 62}} {
			_, err := w.hosts["a"].Silence(t.Context(), q)
			assert.Equal(t, api.KindBadRequest, api.KindOf(err), q)
		}
	})
}

func TestDocumentsConvergeAndStayBounded(t *testing.T) {
	now := time.Now().UTC()
	a := document{}.clone()
	a.Targets.put("ops", storedAs(target("ops")), "a", now.Add(time.Hour))
	a.post([]string{"ops", "chat"}, notify.Event{Time: now})
	b := a.clone()
	b.Targets.put("ops", nil, "b", now) // its clock is behind
	a.markDelivered("ops", a.waiting("ops"))
	b.markDelivered("chat", b.waiting("chat"))
	before := a.clone()
	a.merge(b)
	b.merge(before)
	assert.Equal(t, a.digest(), b.digest())
	assert.Empty(t, a.Targets.keys())
	assert.Empty(t, append(a.waiting("ops"), a.waiting("chat")...))

	for range maxEvents + 1 {
		a.post([]string{"ops"}, notify.Event{Time: now})
	}
	a.prune(now)
	assert.Len(t, a.Outbox, maxEvents)
	a.prune(now.Add(keepEvents + time.Second))
	assert.Empty(t, a.Outbox)
}

func TestFileOfVersion1(t *testing.T) {
	s := store{path: "testdata/alarms-1.json"}
	st, err := s.read()
	require.NoError(t, err)
	want, err := os.ReadFile(s.path)
	require.NoError(t, err)
	assert.JSONEq(t, string(want), string(s.saved))
	assert.Len(t, st.waiting("ops"), 1)
}
