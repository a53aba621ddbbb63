package clusterlog

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const retention = 30 * 24 * time.Hour

// world is a cluster whose hosts call each other in memory.
type world struct {
	t *testing.T

	mu    sync.Mutex
	hosts map[string]*host
	calls int
}

type host struct {
	*Log
	dir    string
	stop   func()
	isDown bool // its leases have expired
	isCut  bool // it does not answer
	// older answers for a host with release 0.6.0.
	older []api.AuditEntry
	ahead time.Duration // of its clock
}

// inWorld runs a test with hosts that are up, on the clock of synctest.
func inWorld(t *testing.T, names []string, test func(*testing.T, *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, hosts: map[string]*host{}}
		for _, name := range names {
			w.hosts[name] = &host{dir: t.TempDir()}
		}
		for _, name := range names {
			w.start(name)
		}
		defer func() {
			for _, name := range names {
				w.hosts[name].stop()
			}
		}()
		test(t, w)
	})
}

func (w *world) with(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) start(name string) {
	h := w.hosts[name]
	log := New(Options{
		Host: name, Path: filepath.Join(h.dir, "log.db"), AuditDir: filepath.Join(h.dir, "audit"), Cluster: w,
		Keep: func() time.Duration { return retention }, Log: slog.New(slog.DiscardHandler),
		Identify: func(guest string) string {
			return map[string]string{"web": "u-web", "www": "u-web", "db": "u-db"}[guest]
		},
		Now: func() (now time.Time) {
			w.with(func() { now = time.Now().Add(h.ahead) })
			return now
		},
		Known: func() []string {
			return slices.DeleteFunc(slices.Sorted(maps.Keys(w.hosts)), func(other string) bool { return other == name })
		},
		Peers: api.CallerFunc(func(ctx context.Context, to, path string, in, out any) error {
			return w.call(ctx, name, to, path, in, out)
		}),
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	w.with(func() {
		h.Log = log
		h.isDown = false
		h.isCut = false
	})
	running.Go(func() { log.Run(ctx) })
	h.stop = func() {
		cancel()
		running.Wait()
		assert.NoError(w.t, log.Close())
	}
}

// kill ends a host, whose leases expire at once.
func (w *world) kill(name string) {
	w.with(func() {
		w.hosts[name].isDown = true
		w.hosts[name].isCut = true
	})
	w.hosts[name].stop()
}

func (w *world) Membership(context.Context, ...string) (live, down []string, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, h := range w.hosts {
		if h.isDown {
			down = append(down, name)
		} else {
			live = append(live, name)
		}
	}
	return live, down, nil
}

func (w *world) call(ctx context.Context, from, to, path string, in, out any) error {
	var target host
	var isCut bool
	w.with(func() {
		w.calls++
		callee := w.hosts[to]
		target = host{Log: callee.Log, isCut: callee.isCut, older: callee.older}
		isCut = target.isCut || w.hosts[from].isCut || target.Log == nil
	})
	var answer any
	var err error
	switch {
	case isCut:
		return errors.New("no route to host")
	case target.older != nil && path == callExchange.Path:
		return errNoLog
	case target.older != nil:
		answer = target.older
	default:
		answer, err = target.answer(ctx, from, recoded[message](w.t, in))
	}
	if err != nil {
		return err
	}
	data, err := json.Marshal(answer)
	require.NoError(w.t, err)
	return json.Unmarshal(data, out)
}

func recoded[T any](t *testing.T, value any) (result T) {
	data, err := json.Marshal(value)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &result))
	return result
}

// settle lets the hosts send what they have.
func settle() {
	time.Sleep(2 * time.Second)
	synctest.Wait()
}

func event(eventType, guest, detail string) api.LogEntry {
	return api.LogEntry{Type: eventType, Event: true, Object: guest, Guests: []string{guest}, Detail: detail}
}

func (w *world) query(name string, f api.LogFilter) api.Log {
	if f.Limit == 0 {
		f.Limit = 100_000
	}
	result, err := w.hosts[name].Query(w.t.Context(), f, nil)
	require.NoError(w.t, err)
	return result
}

// copyOn returns the details of the entries that a host has without asking, oldest first.
func (w *world) copyOn(name string) []string {
	found, err := w.hosts[name].Find(api.LogFilter{AuditFilter: api.AuditFilter{Limit: 100_000}})
	require.NoError(w.t, err)
	return details(found)
}

func details(entries []api.LogEntry) (all []string) {
	for _, e := range slices.Backward(entries) {
		all = append(all, e.Detail)
	}
	return all
}
