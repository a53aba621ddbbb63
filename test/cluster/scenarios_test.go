package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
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
	"virtlvm/test/cluster/suite"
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

func (m *manager) dispatch(ctx context.Context, from, path string, body []byte) (any, error) {
	routes := m.PeerRoutes()
	i := slices.IndexFunc(routes, func(r api.PeerRoute) bool { return r.Path == path })
	return routes[i].Handle(ctx, from, func(q any) error { return json.Unmarshal(body, q) })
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

// TestScenarios are what goes wrong in docs/explanation/commands.md, and two of that at the same time, each
// with each kind: in the middle of its work something is lost, and nothing is guessed. In a
// sample, each kind has one of them.
func TestScenarios(t *testing.T) {
	suite.Sweep(t)
	const origin, executor = "kvm-c", "kvm-a"
	done := model.StateCompleted
	scenarios := map[string]func(s *scene, goOn func()){
		"1 connection lost": func(s *scene, goOn func()) {
			s.cut.Store(true)
			goOn()
			s.works()
			time.Sleep(20 * time.Minute)
			assert.Equal(s.t, "CREATED", s.row(origin).State, "nobody guesses")
			s.cut.Store(false)
			s.until(origin, done)
		},
		"2 daemon killed": func(s *scene, goOn func()) {
			s.down(executor)
			goOn() // and what has a backend ends meanwhile
			time.Sleep(5 * time.Minute)
			assert.Equal(s.t, "CREATED", s.row(origin).State)
			s.up(executor)
			s.until(executor, done)
			assert.Contains(s.t, s.path(executor), "DANGLED_IN_BACKEND")
			s.until(origin, done)
		},
		"3 daemon restarted": func(s *scene, goOn func()) {
			s.down(executor)
			s.up(executor)
			s.until(executor, model.StateBackend)
			goOn()
			s.until(executor, done)
			assert.Equal(s.t, []string{"DANGLED_IN_BACKEND", "PROCESSING_IN_BACKEND", "COMPLETED"}, s.path(executor)[1:])
			s.until(origin, done)
		},
		"4 done but timed out": func(s *scene, goOn func()) {
			s.cut.Store(true)
			goOn()
			s.works()
			time.Sleep(10 * time.Minute)
			assert.Contains(s.t, s.path(origin), "TIMED_OUT")
			s.cut.Store(false)
			s.until(origin, model.StateReconciled)
			assert.Empty(s.t, s.row(origin).Error)
		},
		"5 origin restarted": func(s *scene, goOn func()) {
			s.down(origin)
			goOn()
			s.works()
			assert.True(s.t, s.row(executor).Unacknowledged, "the answer is kept")
			time.Sleep(5 * time.Minute)
			s.up(origin)
			s.until(origin, done)
		},
		"1 and 5 at once": func(s *scene, goOn func()) {
			s.cut.Store(true)
			s.down(origin)
			goOn()
			s.works()
			s.up(origin)
			time.Sleep(5 * time.Minute)
			assert.Equal(s.t, "CREATED", s.row(origin).State)
			s.cut.Store(false)
			s.until(origin, done)
		},
	}
	all := longKinds()
	for i, name := range slices.Sorted(maps.Keys(scenarios)) {
		for j, kind := range slices.Sorted(maps.Keys(all)) {
			happens, k := scenarios[name], longKinds()[kind] // a set-up may write to its arguments
			// The hook of a test's guest would start the daemon, which the simulation cannot.
			if suite.Sampled(t) && (i+j)%len(scenarios) != 0 || k.kind == api.KindBackupTest && name == "2 daemon killed" {
				continue
			}
			t.Run(name+" "+kind, func(t *testing.T) {
				t.Parallel()
				play(t, k, model.StateBackend, strings.HasPrefix(name, "4"), happens)
			})
		}
	}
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

// shortKinds are commands that run inside of the daemon and cannot go on for now, since libvirt
// or LVM does not answer.
func shortKinds() map[string]longKind {
	deaf := func(first func(*rig)) func(*rig) (func(), func() bool) {
		return func(r *rig) (func(), func() bool) {
			first(r)
			r.unresponsive.Store(true)
			return func() { r.unresponsive.Store(false) }, func() bool { return true }
		}
	}
	return map[string]longKind{
		"attach": {api.KindGuestAttach, attachArgs, deaf(withData), func(r *rig) {
			assert.Equal(r.t, "ex", r.state(r.a, "vg_two/data"))
			assert.Equal(r.t, map[string]string{"vda": "/dev/vg_san/vm1", "vdb": "/dev/vg_two/data"}, r.disks())
		}, false},
		"detach": {api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}, deaf(func(r *rig) { r.threeDisks(); r.startVM1() }), func(r *rig) {
			assert.Equal(r.t, "off", r.state(r.a, "vg_san/data"))
			assert.NotContains(r.t, r.disks(), "vdb")
		}, false},
		"linked clone": {api.KindGuestClone, linkedArgs, deaf(func(r *rig) { r.cloneSource(); r.completes(api.KindVolumeTemplate, templateArgs) }), func(r *rig) {
			r.cloned(true, "vg_san/new-vda")
		}, false},
		"template": {api.KindVolumeTemplate, templateArgs, taggingHangs, func(r *rig) {
			assert.Contains(r.t, r.tags("vg_san/vm1"), model.TagShared)
			assert.Equal(r.t, "off", r.state(r.a, "vg_san/vm1"))
		}, false},
		"resize": {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize}, deaf((*rig).startVM1), func(r *rig) {
			assert.EqualValues(r.t, 2*rigSize, r.size("vg_san/vm1"))
		}, false},
	}
}

// TestScenariosInside are the same with commands that run inside of the daemon: a restart
// interrupts them, and they go on. As long as kvm-a lives, nobody else judges.
func TestScenariosInside(t *testing.T) {
	suite.Ordinary(t)
	const origin, executor = "kvm-c", "kvm-a"
	done := model.StateCompleted
	// known: kvm-c has the outcome, which it had to find out if it asked in the meantime.
	known := func(s *scene) {
		s.until(origin, done, model.StateReconciled)
		assert.Empty(s.t, s.row(origin).Error)
	}
	for name, happens := range map[string]func(s *scene, goOn func()){
		"1 connection lost": func(s *scene, goOn func()) {
			s.cut.Store(true)
			goOn()
			s.works()
			time.Sleep(20 * time.Minute)
			assert.Equal(s.t, "CREATED", s.row(origin).State, "nobody guesses")
			s.cut.Store(false)
			known(s)
		},
		"2 daemon killed": func(s *scene, goOn func()) {
			s.down(executor)
			goOn()
			time.Sleep(5 * time.Minute)
			assert.Equal(s.t, "CREATED", s.row(origin).State)
			s.up(executor)
			s.until(executor, done)
			assert.Contains(s.t, s.path(executor), "INTERRUPTED")
			known(s)
		},
		"3 daemon restarted": func(s *scene, goOn func()) {
			s.down(executor)
			s.up(executor)
			time.Sleep(20 * time.Minute)
			assert.Equal(s.t, "INTERRUPTED", s.row(executor).State)
			assert.Equal(s.t, "RECONCILE_RETRY", s.row(origin).State, "%+v", s.row(origin))
			goOn()
			s.until(executor, done)
			known(s)
		},
		"4 done but timed out": func(s *scene, goOn func()) {
			s.cut.Store(true)
			goOn()
			s.works()
			time.Sleep(10 * time.Minute)
			assert.Contains(s.t, s.path(origin), "TIMED_OUT")
			s.cut.Store(false)
			known(s)
		},
		"4 timed out before it is done": func(s *scene, goOn func()) {
			time.Sleep(20 * time.Minute)
			assert.Contains(s.t, s.path(executor), "TIMED_OUT")
			goOn()
			s.until(executor, done)
			known(s)
		},
		"5 origin restarted": func(s *scene, goOn func()) {
			s.down(origin)
			goOn()
			s.works()
			time.Sleep(5 * time.Minute)
			s.up(origin)
			known(s)
		},
	} {
		for kind, k := range shortKinds() {
			t.Run(name+" "+kind, func(t *testing.T) {
				t.Parallel()
				play(t, k, model.StateProcessing, strings.HasPrefix(name, "4"), happens)
			})
		}
	}
}
