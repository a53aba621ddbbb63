package clusterlog

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

var alone = []string{"a"}

func TestFilters(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		start := time.Now()
		past := start.AddDate(-900, 0, 0)
		future := start.AddDate(900, 0, 0)
		for i, e := range []api.LogEntry{
			{Type: api.KindGuestStart, User: "ann", Guests: []string{"web"}, Hosts: []string{"b"}, Detail: "1"},
			{Type: api.KindGuestRename, User: "root", Origin: "bob@pc from 10.0.0.1", Guests: []string{"web", "www"}, Detail: "2"},
			event(api.LogGuestCrashed, "db", `3 ÜBER "100%" <b>`),
			{Type: api.KindGuestStop, User: "ann", Result: Withdrawn, Detail: "never"},
			event(api.LogGuestCrashed, "www", "4"),
		} {
			w.hosts[[]string{"a", "b"}[i/2%2]].Record(e)
			time.Sleep(time.Hour)
		}

		for name, c := range map[string]struct {
			filter api.LogFilter
			want   string
		}{
			"all":              {api.LogFilter{}, "1234"},
			"a renamed guest":  {api.LogFilter{AuditFilter: api.AuditFilter{Guest: "www"}}, "124"},
			"a UUID":           {api.LogFilter{AuditFilter: api.AuditFilter{Guest: "u-db"}}, "3"},
			"a user":           {api.LogFilter{AuditFilter: api.AuditFilter{User: "ann"}}, "1"},
			"a remote user":    {api.LogFilter{AuditFilter: api.AuditFilter{User: "bob"}}, "2"},
			"a host":           {api.LogFilter{On: "b"}, "13"},
			"a guest and host": {api.LogFilter{AuditFilter: api.AuditFilter{Guest: "web"}, On: "b"}, "1"},
			"a period":         {api.LogFilter{AuditFilter: api.AuditFilter{Since: start.Add(time.Hour), Until: start.Add(2 * time.Hour)}}, "23"},
			"remote times":     {api.LogFilter{AuditFilter: api.AuditFilter{Since: past, Until: future}}, "1234"},
			"the newest":       {api.LogFilter{AuditFilter: api.AuditFilter{Guest: "www", Limit: 2}}, "24"},
			"words":            {api.LogFilter{Text: ` über CRASHED "100%" <b>`}, "3"},
			"a wildcard":       {api.LogFilter{Text: "w_b"}, ""},
			"a name of JSON":   {api.LogFilter{Text: "detail"}, ""},
		} {
			got := ""
			for _, detail := range details(w.query("a", c.filter).Entries) {
				got += detail[:1]
			}
			assert.Equal(t, c.want, got, name)
		}
	})
}

func TestCursorBringsEachChangeOnce(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		f := api.LogFilter{AuditFilter: api.AuditFilter{Limit: 2}}
		f.After = w.query("a", f).Cursor
		next := func() []string {
			settle()
			result := w.query("a", f)
			f.After = result.Cursor
			return details(result.Entries)
		}
		running := w.hosts["b"].Record(api.LogEntry{Result: api.AuditRunning, Detail: "begun"})
		w.hosts["b"].Record(api.LogEntry{Detail: "second"})
		w.hosts["b"].Record(api.LogEntry{Detail: "third"})
		assert.Equal(t, []string{"begun", "second"}, next())
		assert.Equal(t, []string{"third"}, next())
		assert.Empty(t, next())

		running.Detail = "ended"
		w.hosts["b"].Revise(running)
		assert.Equal(t, []string{"ended"}, next())
	})
}

func TestEntriesOfAHostKeepTheirOrderIfItsClockIsSetBack(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.hosts["b"].Record(api.LogEntry{Detail: "first"})
		w.with(func() { w.hosts["b"].ahead = -time.Hour })
		w.hosts["b"].Record(api.LogEntry{Detail: "second"})
		assert.Equal(t, []string{"first", "second"}, details(w.query("a", api.LogFilter{}).Entries))
	})
}

func TestDelegateSeesOnlyItsGuestsWithoutDetails(t *testing.T) {
	inWorld(t, alone, func(t *testing.T, w *world) {
		a := w.hosts["a"]
		a.Record(api.LogEntry{Type: api.KindGuestStart, Guests: []string{"web"}, Detail: "shown"})
		a.Record(api.LogEntry{Type: api.KindHostDrain, Object: "secret", Guests: []string{"db", "web"}, Detail: "secret"})
		a.Record(api.LogEntry{Type: api.LogHostFailed, Event: true, Detail: "secret", Outage: &api.HostOutage{Summary: "secret"}})
		a.Record(event(api.LogGuestCrashed, "db", "secret"))
		crash := event(api.LogGuestCrashed, "web", "secret")
		crash.Hosts = []string{"secret"}
		a.Record(crash)

		scope := &Scope{UUIDs: []string{"u-web"}, Detailed: []string{api.KindGuestStart}}
		query := func(f api.LogFilter, scope *Scope) []api.LogEntry {
			f.Limit = 100
			result, err := a.Query(t.Context(), f, scope)
			require.NoError(t, err)
			return result.Entries
		}
		assert.Equal(t, []string{"shown", "", ""}, details(query(api.LogFilter{}, scope)))
		assert.NotRegexp(t, "secret|db", fmt.Sprint(query(api.LogFilter{After: 1}, scope)))
		assert.Empty(t, query(api.LogFilter{Text: "secret"}, scope))
		assert.Empty(t, query(api.LogFilter{On: "secret"}, scope))
		assert.Empty(t, query(api.LogFilter{AuditFilter: api.AuditFilter{Guest: "db"}}, scope))
		assert.Empty(t, query(api.LogFilter{}, &Scope{}))
	})
}

func TestFloodIsSummarizedAndHidesNothingElse(t *testing.T) {
	inWorld(t, alone, func(t *testing.T, w *world) {
		a := w.hosts["a"]
		const flood = 1000
		for n := range flood {
			a.Record(event(api.LogGuestCrashed, "web", fmt.Sprint(n)))
		}
		for range 2 * maxPerHour {
			a.Record(api.LogEntry{Type: api.KindGuestStart, Object: "web", Result: api.AuditRunning, User: "ann"})
		}
		a.Record(event(api.LogGuestCrashed, "db", "other guest"))
		a.Record(event(api.LogGuestPaused, "web", "other type"))

		crashes := w.query("a", api.LogFilter{AuditFilter: api.AuditFilter{Guest: "web"}, Text: "crashed"}).Entries
		require.Len(t, crashes, maxPerHour+1)
		assert.Equal(t, "999, the last of 970 such entries", crashes[0].Summary())
		assert.Len(t, w.query("a", api.LogFilter{AuditFilter: api.AuditFilter{User: "ann"}}).Entries, 2*maxPerHour)
		assert.Len(t, w.query("a", api.LogFilter{Text: "other"}).Entries, 2)

		time.Sleep(time.Hour)
		a.Record(event(api.LogGuestCrashed, "web", "next hour"))
		assert.Contains(t, w.copyOn("a"), "next hour")
	})
}

func TestRefusedSubmissionsAreSummarizedWithoutPasswords(t *testing.T) {
	inWorld(t, alone, func(t *testing.T, w *world) {
		a := w.hosts["a"]
		for range 2 * maxPerHour {
			e := a.Record(api.LogEntry{Type: api.KindGuestMigrate, Object: "web", Result: api.AuditRunning})
			e.Result = api.AuditRefused
			e.Detail = `invalid URI "qemu+ssh://root:s3c@ret@kvm-b/system"`
			a.Revise(e)
		}
		entries := w.query("a", api.LogFilter{}).Entries
		require.Len(t, entries, maxPerHour+1)
		assert.Equal(t, `invalid URI "qemu+ssh://root:***@kvm-b/system", the last of 30 such entries`, entries[0].Summary())
	})
}

func TestFloodOfAHostSparesTheFailuresOfHosts(t *testing.T) {
	t.Parallel()
	var f floods
	now := time.Now()
	for n := range maxPerDay {
		require.False(t, f.absorbs(event(api.LogGuestCrashed, fmt.Sprint(n), ""), now))
	}
	for _, guest := range []string{"web", "db"} {
		assert.True(t, f.absorbs(event(api.LogGuestCrashed, guest, ""), now))
	}
	assert.False(t, f.absorbs(api.LogEntry{Type: api.LogHostFailed, Event: true}, now))
	summaries := f.take()
	require.Len(t, summaries, 1)
	assert.Equal(t, 2, summaries[0].entry.Repeats)
}

func TestAuditFilesAreCopiedAndExpire(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.kill("a")
		file := filepath.Join(w.hosts["a"].dir, "audit", "1999-12-31.jsonl")
		require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
		const line = `{"version":1,"time":"1999-12-31T10:00:0%dZ","user":"ann","host":"a","command":"guest.stop","command_id":7,` +
			`"object":"old","guests":["old"],"id":"%s","result":"%s"%s}` + "\n"
		text := fmt.Sprintf(line, 1, "x", "running", "") + `{"version":1,"id":"torn","ti` + "\n" + `{"version":2,"id":"newer"}` + "\n" +
			fmt.Sprintf(line, 2, "y", "repeated", "") + fmt.Sprintf(line, 1, "x", "failed", `,"detail":"why","uuids":{"old":"u-old"}`)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		w.start("a")

		audit := func() []api.AuditEntry {
			result, err := w.hosts["b"].Audit(t.Context(), api.AuditFilter{Guest: "u-old", Limit: 10}, nil)
			require.NoError(t, err)
			return result.Entries
		}
		settle()
		assert.Equal(t, []api.AuditEntry{{
			Time: time.Date(1999, 12, 31, 10, 0, 1, 0, time.UTC), User: "ann", Host: "a", Command: "guest.stop", CommandID: 7,
			Object: "old", Guests: []string{"old"}, Result: api.AuditFailed, Detail: "why",
		}}, audit())

		w.kill("a") // a downgrade adds to the file
		require.NoError(t, os.WriteFile(file, []byte(text+fmt.Sprintf(line, 3, "z", "running", `,"uuids":{"old":"u-old"}`)), 0o600))
		w.start("a")
		settle()
		assert.Len(t, audit(), 2)
		unfinished, err := w.hosts["a"].Unfinished(t.Context())
		require.NoError(t, err)
		assert.Len(t, unfinished, 1)

		time.Sleep(retention + 2*time.Hour)
		assert.Empty(t, audit())
		assert.Empty(t, w.copyOn("a"))
		assert.NoFileExists(t, file)
	})
}

func TestLogOfALaterReleaseIsLeftAlone(t *testing.T) {
	inWorld(t, alone, func(t *testing.T, w *world) {
		require.NoError(t, w.hosts["a"].store.update(func(w writer) error { return w.exec(`PRAGMA user_version = 99`) }))
		w.kill("a")
		w.start("a")
		w.hosts["a"].Record(api.LogEntry{})
		_, err := w.hosts["a"].Query(t.Context(), api.LogFilter{}, nil)
		require.ErrorContains(t, err, "a later release has written it")
		aside, _ := filepath.Glob(w.hosts["a"].dir + "/*corrupt*")
		assert.Empty(t, aside)
	})
}

// BenchmarkLastHourOfAGuest also reports the size of an entry. The last hour has the same entries in each log.
func BenchmarkLastHourOfAGuest(b *testing.B) {
	for _, entries := range []int{10_000, 1_000_000} {
		now := time.Now()
		l := New(Options{
			Host: "kvm-a", Path: filepath.Join(b.TempDir(), "log.db"), Now: time.Now, Log: slog.New(slog.DiscardHandler),
			Identify: func(guest string) string { return "11111111-2222-4333-8444-" + fmt.Sprintf("%012s", guest) },
		})
		var batch []change
		for n := entries; n > 0; n-- {
			guest := fmt.Sprint("vm", n%20)
			batch = append(batch, change{entry: l.completed(api.LogEntry{
				Time: now.Add(-time.Duration(n) * 30 * time.Second), Type: api.KindGuestStart, User: "alice", CommandID: int64(n),
				Object: guest, Guests: []string{guest}, Result: api.AuditSucceeded, Detail: guest + " is running on kvm-b",
			})})
			if n%10_000 == 1 {
				require.NoError(b, l.store.apply(batch))
				batch = nil
			}
		}
		info, err := os.Stat(l.Path)
		require.NoError(b, err)

		for name, f := range map[string]api.LogFilter{
			"guest":       {AuditFilter: api.AuditFilter{Guest: "vm7", Since: now.Add(-time.Hour), Limit: 100}},
			"absent word": {AuditFilter: api.AuditFilter{Limit: 100}, Text: "absent"},
		} {
			b.Run(fmt.Sprint(name, "/", entries), func(b *testing.B) {
				for b.Loop() {
					_, err := l.Find(f)
					require.NoError(b, err)
				}
				b.ReportMetric(float64(info.Size())/float64(entries), "bytes/entry")
			})
		}
		require.NoError(b, l.Close())
	}
}
