package cluster

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// scene is a long-running command that kvm-c was asked for and kvm-a runs.
type scene struct {
	*rig
	all bool             // see longKind
	ids map[string]int64 // the command's row on each of the two
	cut atomic.Bool      // kvm-c is cut off from the others

	mu       sync.Mutex
	managers map[string]*manager // nil: the daemon is down
}

func (s *scene) manager(host string) *manager {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.managers[host]
}

func (s *scene) set(host string, m *manager) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.managers[host] = m
}

// line is a host's connection to the others, with those routes that the engine does not serve.
type line struct {
	s *scene
	h *Host
}

func (l line) Call(ctx context.Context, host, path string, in, out any) error {
	if !strings.HasPrefix(path, api.CallCommand.Path) {
		return l.h.Daemon().Peers().Call(ctx, host, path, in, out)
	}
	m := l.s.manager(host)
	if m == nil || l.s.c.Cut.Get()(l.h.Name, host, path) {
		return unreachable(host)
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answer, err := l.s.c.Hosts[host].answer(path)(m.dispatch(ctx, l.h.Name, path, body))
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(answer, out)
}

// down kills a daemon, up starts it.
func (s *scene) down(host string) {
	m := s.manager(host)
	s.set(host, nil)
	m.stop()
	s.c.Hosts[host].StopDaemon()
}

func (s *scene) up(host string) {
	h := s.c.Hosts[host]
	if h.Daemon() == nil {
		h.StartDaemon()
	}
	s.set(host, s.manageOn(h, line{s, h}, time.After))
}

func (s *scene) row(host string) api.Command {
	s.t.Helper()
	c, err := s.manager(host).View(ctx, s.ids[host], false)
	require.NoError(s.t, err)
	return c
}

func (s *scene) until(host string, states ...model.CommandState) {
	s.t.Helper()
	var c api.Command
	require.Eventually(s.t, func() bool {
		c = s.row(host)
		for _, state := range states {
			if c.State == string(state) {
				return true
			}
		}
		return false
	}, 2*time.Hour, time.Second, "%v wanted on %s; %+v", states, host, &c)
}

// works until kvm-a is done, while kvm-c does not answer it; what every host must agree to waits
// for that.
func (s *scene) works() {
	s.t.Helper()
	if !s.all {
		s.until("kvm-a", model.StateCompleted)
		return
	}
	time.Sleep(10 * time.Minute)
	c := s.row("kvm-a")
	assert.False(s.t, model.CommandState(c.State).Final(), "%+v", c)
	assert.Contains(s.t, c.History[len(c.History)-1].Cause, "kvm-c")
}

func (s *scene) path(host string) (all []string) {
	for _, h := range s.row(host).History {
		all = append(all, h.To)
	}
	return all
}

// play has kvm-c asked for a command that kvm-a runs, and something happen in the middle of it.
func play(t *testing.T, k longKind, begun model.CommandState, short bool, happens func(s *scene, goOn func())) {
	t.Helper()
	const origin, executor = "kvm-c", "kvm-a"
	synctest.Test(t, func(t *testing.T) {
		s := &scene{rig: newRig(t, origin), all: k.all, managers: map[string]*manager{}, ids: map[string]int64{}}
		s.c.Cut.Set(func(from, to, _ string) bool { return s.cut.Load() && (from == origin || to == origin) })
		goOn, there := k.before(s.rig)
		goOn = sync.OnceFunc(goOn)
		defer goOn()
		s.up(origin)
		s.up(executor)
		defer func() {
			for _, host := range []string{origin, executor} {
				if m := s.manager(host); m != nil {
					m.stop()
				}
			}
		}()
		args, err := json.Marshal(k.args)
		require.NoError(t, err)
		req := api.CommandRequest{Kind: k.kind, Args: args, Executor: executor}
		if short {
			req.Timeout = 300
		}
		c, err := s.manager(origin).Request(ctx, req, "operator uid 0")
		require.NoError(t, err)
		s.ids = map[string]int64{origin: c.ID, executor: c.PeerID}
		s.until(executor, begun)
		require.Eventually(t, there, time.Minute, time.Second)
		time.Sleep(10 * time.Second)
		happens(s, goOn)
		require.Eventually(t, func() bool {
			return !s.row(origin).Unacknowledged && !s.row(executor).Unacknowledged
		}, 10*time.Minute, time.Second, "both may forget it")
		k.after(s.rig)
	})
}
