package rig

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
	"virtlvm/test/cluster"
)

// Scene is a long-running command that kvm-c was asked for and kvm-a runs.
type Scene struct {
	*Rig
	all bool             // see LongKind
	IDs map[string]int64 // the command's row on each of the two
	Cut atomic.Bool      // kvm-c is cut off from the others

	mu       sync.Mutex
	managers map[string]*Manager // nil: the daemon is down
}

// manager returns the command manager of a host, or nil if its daemon is down.
func (s *Scene) manager(host string) *Manager {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.managers[host]
}

// set replaces the command manager of a host.
func (s *Scene) set(host string, m *Manager) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.managers[host] = m
}

// line is a host's connection to the others, with those routes that the engine does not serve.
type line struct {
	s *Scene
	h *cluster.Host
}

func (l line) Call(ctx context.Context, host, path string, in, out any) error {
	if !strings.HasPrefix(path, api.CallCommand.Path) {
		return l.h.Daemon().Peers().Call(ctx, host, path, in, out)
	}
	m := l.s.manager(host)
	if m == nil || l.s.Cluster.Cut.Get()(l.h.Name, host, path) {
		return cluster.Unreachable(host)
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answer, err := l.s.Cluster.Hosts[host].Answer(path)(m.dispatch(ctx, l.h.Name, path, body))
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(answer, out)
}

// Down kills the daemon of a host.
func (s *Scene) Down(host string) {
	m := s.manager(host)
	s.set(host, nil)
	m.End()
	s.Cluster.Hosts[host].StopDaemon()
}

// Up starts the daemon of a host if it is down, and its command manager.
func (s *Scene) Up(host string) {
	h := s.Cluster.Hosts[host]
	if h.Daemon() == nil {
		h.StartDaemon()
	}
	s.set(host, s.ManageOn(h, line{s, h}, time.After))
}

// Row returns the command as a host has it.
func (s *Scene) Row(host string) api.Command {
	s.T.Helper()
	c, err := s.manager(host).View(ctx, s.IDs[host], false)
	require.NoError(s.T, err)
	return c
}

// UntilState waits until the command has one of the states on a host.
func (s *Scene) UntilState(host string, states ...model.CommandState) {
	s.T.Helper()
	var c api.Command
	require.Eventually(s.T, func() bool {
		c = s.Row(host)
		for _, state := range states {
			if c.State == string(state) {
				return true
			}
		}
		return false
	}, 2*time.Hour, time.Second, "%v wanted on %s; %+v", states, host, &c)
}

// Works lets kvm-a finish while kvm-c does not answer it. What every host must agree to waits for that.
func (s *Scene) Works() {
	s.T.Helper()
	if !s.all {
		s.UntilState("kvm-a", model.StateCompleted)
		return
	}
	time.Sleep(10 * time.Minute)
	c := s.Row("kvm-a")
	assert.False(s.T, model.CommandState(c.State).Final(), "%+v", c)
	assert.Contains(s.T, c.History[len(c.History)-1].Cause, "kvm-c")
}

// Path returns the states through which the command has gone on a host.
func (s *Scene) Path(host string) (all []string) {
	for _, h := range s.Row(host).History {
		all = append(all, h.To)
	}
	return all
}

// Play has kvm-c asked for a command that kvm-a runs, and something happen in the middle of it.
func Play(t *testing.T, k LongKind, begun model.CommandState, short bool, happens func(s *Scene, goOn func())) {
	t.Helper()
	const origin, executor = "kvm-c", "kvm-a"
	synctest.Test(t, func(t *testing.T) {
		s := &Scene{Rig: New(t, origin), all: k.All, managers: map[string]*Manager{}, IDs: map[string]int64{}}
		s.Cluster.Cut.Set(func(from, to, _ string) bool { return s.Cut.Load() && (from == origin || to == origin) })
		goOn, there := k.Before(s.Rig)
		goOn = sync.OnceFunc(goOn)
		defer goOn()
		s.Up(origin)
		s.Up(executor)
		defer func() {
			for _, host := range []string{origin, executor} {
				if m := s.manager(host); m != nil {
					m.End()
				}
			}
		}()
		args, err := json.Marshal(k.Args)
		require.NoError(t, err)
		req := api.CommandRequest{Kind: k.Kind, Args: args, Executor: executor}
		if short {
			req.Timeout = 300
		}
		c, err := s.manager(origin).Request(ctx, req, "operator uid 0")
		require.NoError(t, err)
		s.IDs = map[string]int64{origin: c.ID, executor: c.PeerID}
		s.UntilState(executor, begun)
		require.Eventually(t, there, time.Minute, time.Second)
		time.Sleep(10 * time.Second)
		happens(s, goOn)
		require.Eventually(t, func() bool {
			return !s.Row(origin).Unacknowledged && !s.Row(executor).Unacknowledged
		}, 10*time.Minute, time.Second, "both may forget it")
		k.After(s.Rig)
	})
}
