package clusterlog

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

var three = []string{"a", "b", "c"}

func TestEntriesOutliveTheirHost(t *testing.T) {
	inWorld(t, three, func(t *testing.T, w *world) {
		w.kill("c")
		w.hosts["b"].Record(event(api.LogGuestCrashed, "web", "one"))
		w.hosts["b"].Record(api.LogEntry{Type: api.KindHostDrain, Result: api.AuditRunning, Detail: "two"})
		written := time.Now()
		settle()
		w.kill("b")
		w.start("c")
		settle()

		assert.Equal(t, []string{"one", "two"}, w.copyOn("c"), "a has passed them on")
		result := w.query("c", api.LogFilter{})
		assert.Equal(t, api.Unknown, result.Entries[0].Result)
		require.Len(t, result.Gaps, 1)
		assert.Equal(t, api.LogGap{Host: "b", Since: written.UTC(), Problem: "the host is down"}, result.Gaps[0])
		assert.Empty(t, w.query("c", api.LogFilter{AuditFilter: api.AuditFilter{Until: written.Add(-time.Second)}}).Gaps)
	})
}

func TestWipedHostGetsItsEntriesBack(t *testing.T) {
	inWorld(t, three, func(t *testing.T, w *world) {
		w.hosts["b"].Record(api.LogEntry{Type: api.KindHostDrain, Result: api.AuditRunning})
		settle()
		w.kill("b")
		w.hosts["b"].dir = t.TempDir()
		w.start("b")
		settle()
		settle()

		for _, name := range three {
			assert.Equal(t, []string{
				"the host has lost its state before the end was recorded",
				"b had lost its log, and has got it back from the other hosts; its entries since 2000-01-01 00:00:00 UTC may be missing",
			}, w.copyOn(name))
		}
	})
}

func TestExpiredEntriesThatComeBackAreNoLoss(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.hosts["a"].Record(event(api.LogGuestCrashed, "web", "old"))
		settle()
		w.kill("a")
		w.with(func() { w.hosts["a"].ahead = retention + time.Hour })
		w.start("a")
		settle()
		assert.Empty(t, w.query("a", api.LogFilter{Text: api.LogEntriesLost}).Entries)
	})
}

// Two exchanges can overlap, so that a host gets back what it has written meanwhile.
func TestEchoOfOwnEntriesIsNoLoss(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.hosts["a"].Record(event(api.LogGuestCrashed, "web", "one"))
		settle()
		w.kill("a")
		w.start("a")
		echo, err := w.hosts["b"].store.compose(progress{})
		require.NoError(t, err)
		require.NoError(t, w.hosts["a"].receive(echo.Parts))
		assert.Equal(t, []string{"one"}, w.copyOn("a"))
	})
}

func TestIdleHostsSendNothing(t *testing.T) {
	inWorld(t, three, func(t *testing.T, w *world) {
		w.hosts["a"].Record(event(api.LogGuestCrashed, "web", "one"))
		time.Sleep(2 * retryPause)
		w.with(func() { w.calls = 0 })
		time.Sleep(3 * time.Hour)
		w.with(func() { assert.Zero(t, w.calls) })
	})
}

// Hosts record, revise, repeat each other's events, restart and lose their network. In the end, all have the same log.
func TestCopiesConverge(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, three, func(t *testing.T, w *world) {
				random := rand.New(rand.NewPCG(seed, 0))
				ids := map[string]bool{}
				for step := range 60 {
					name := three[random.IntN(len(three))]
					e := api.LogEntry{ID: fmt.Sprint(random.IntN(20)), Type: "t", Detail: fmt.Sprint(step, strings.Repeat(" x", 900))}
					switch random.IntN(6) {
					case 0:
						w.with(func() { w.hosts[name].isCut = !w.hosts[name].isCut })
					case 1:
						w.kill(name)
						w.start(name)
					case 2:
						ids[w.hosts[name].Revise(e).ID] = true
					default:
						ids[w.hosts[name].Record(e).ID] = true
					}
					time.Sleep(time.Duration(1+random.IntN(400)) * time.Millisecond)
				}
				for _, name := range three {
					w.with(func() { w.hosts[name].isCut = false })
				}
				time.Sleep(3 * retryPause)

				assert.Len(t, w.copyOn("a"), len(ids))
				assert.Equal(t, w.copyOn("a"), w.copyOn("b"))
				assert.Equal(t, w.copyOn("a"), w.copyOn("c"))
			})
		})
	}
}

func TestBacklogArrivesInBatches(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.kill("b")
		var backlog []change
		for n := range 3 * maxBatch / maxDetail {
			entry := w.hosts["a"].completed(api.LogEntry{Time: time.Now(), Detail: fmt.Sprint(n, strings.Repeat("x", maxDetail))})
			backlog = append(backlog, change{entry: entry})
		}
		require.NoError(t, w.hosts["a"].store.apply(backlog))
		w.start("b")
		settle()
		assert.Len(t, w.copyOn("b"), len(backlog))
	})
}

func TestDamagedLogIsReplacedFromTheOtherHosts(t *testing.T) {
	inWorld(t, three, func(t *testing.T, w *world) {
		w.hosts["a"].Record(event(api.LogGuestCrashed, "web", "one"))
		settle()
		w.kill("a")
		require.NoError(t, os.WriteFile(filepath.Join(w.hosts["a"].dir, "log.db"), []byte(strings.Repeat("rubbish", 1000)), 0o600))
		w.start("a")
		w.hosts["a"].Record(event(api.LogGuestRestarted, "web", "two"))
		settle()

		found := strings.Join(details(w.query("a", api.LogFilter{}).Entries), "\n")
		assert.Regexp(t, `(?s)^one\n.*two`, found)
		assert.Contains(t, found, "the log of a was damaged, and is now in "+w.hosts["a"].dir+"/log.db.corrupt-")
	})
}

func TestEntriesWaitForAFullDisk(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		a := w.hosts["a"]
		settle()
		execute := func(statement string) {
			require.NoError(t, a.store.update(func(w writer) error { return w.exec(statement) }))
		}
		execute(`CREATE TRIGGER full BEFORE INSERT ON entries BEGIN SELECT raise(FAIL, 'disk is full'); END`)
		failed := time.Now().UTC()
		a.Record(event(api.LogGuestCrashed, "web", "one"))
		w.hosts["b"].Record(event(api.LogGuestRestarted, "web", "two"))
		settle()

		want := []api.LogGap{{Host: "a", Since: failed, Problem: "it cannot write its log: disk is full"}}
		assert.Equal(t, want, w.query("b", api.LogFilter{}).Gaps)
		assert.Contains(t, w.query("a", api.LogFilter{}).Gaps, want[0])

		execute(`DROP TRIGGER full`)
		time.Sleep(3 * retryPause)
		assert.ElementsMatch(t, []string{"one", "two"}, w.copyOn("a"))
		assert.ElementsMatch(t, []string{"one", "two"}, w.copyOn("b"))
		assert.Empty(t, w.query("b", api.LogFilter{}).Gaps)
	})
}

func TestOlderHostIsAskedForItsAuditLog(t *testing.T) {
	inWorld(t, []string{"a", "b"}, func(t *testing.T, w *world) {
		w.with(func() {
			w.hosts["b"].older = []api.AuditEntry{{Time: time.Now().Add(-time.Hour), Host: "b", Detail: "there"}}
		})
		w.hosts["a"].Record(api.LogEntry{Type: api.KindGuestStart, Detail: "here"})
		w.hosts["a"].Record(event(api.LogGuestStarted, "web", "event"))

		result := w.query("a", api.LogFilter{})
		assert.Equal(t, []string{"there", "here", "event"}, details(result.Entries))
		require.Len(t, result.Gaps, 1)
		assert.Contains(t, result.Gaps[0].Problem, "without events")

		audit, err := w.hosts["a"].Audit(t.Context(), api.AuditFilter{Limit: 1}, nil)
		require.NoError(t, err)
		assert.Empty(t, audit.Missed)
		assert.True(t, audit.More)

		own, err := w.hosts["a"].answerAudit(t.Context(), "b", api.AuditFilter{Limit: 10})
		require.NoError(t, err)
		require.Len(t, own, 1)
		assert.Equal(t, "here", own[0].Detail)
	})
}
