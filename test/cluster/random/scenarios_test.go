package random

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// TestScenarios are what goes wrong in docs/development/commands.md, and two of that at the same time, each
// with each kind: in the middle of its work something is lost, and nothing is guessed. In a
// sample, each kind has one of them.
func TestScenarios(t *testing.T) {
	suite.Sweep(t)
	const origin, executor = "kvm-c", "kvm-a"
	done := model.StateCompleted
	scenarios := map[string]func(s *rig.Scene, goOn func()){
		"1 connection lost": func(s *rig.Scene, goOn func()) {
			s.Cut.Store(true)
			goOn()
			s.Works()
			time.Sleep(20 * time.Minute)
			assert.Equal(s.T, "CREATED", s.Row(origin).State, "nobody guesses")
			s.Cut.Store(false)
			s.UntilState(origin, done)
		},
		"2 daemon killed": func(s *rig.Scene, goOn func()) {
			s.Down(executor)
			goOn() // and what has a backend ends meanwhile
			time.Sleep(5 * time.Minute)
			assert.Equal(s.T, "CREATED", s.Row(origin).State)
			s.Up(executor)
			s.UntilState(executor, done)
			assert.Contains(s.T, s.Path(executor), "DANGLED_IN_BACKEND")
			s.UntilState(origin, done)
		},
		"3 daemon restarted": func(s *rig.Scene, goOn func()) {
			s.Down(executor)
			s.Up(executor)
			s.UntilState(executor, model.StateBackend)
			goOn()
			s.UntilState(executor, done)
			assert.Equal(s.T, []string{"DANGLED_IN_BACKEND", "PROCESSING_IN_BACKEND", "COMPLETED"}, s.Path(executor)[1:])
			s.UntilState(origin, done)
		},
		"4 done but timed out": func(s *rig.Scene, goOn func()) {
			s.Cut.Store(true)
			goOn()
			s.Works()
			time.Sleep(10 * time.Minute)
			assert.Contains(s.T, s.Path(origin), "TIMED_OUT")
			s.Cut.Store(false)
			s.UntilState(origin, model.StateReconciled)
			assert.Empty(s.T, s.Row(origin).Error)
		},
		"5 origin restarted": func(s *rig.Scene, goOn func()) {
			s.Down(origin)
			goOn()
			s.Works()
			assert.True(s.T, s.Row(executor).Unacknowledged, "the answer is kept")
			time.Sleep(5 * time.Minute)
			s.Up(origin)
			s.UntilState(origin, done)
		},
		"1 and 5 at once": func(s *rig.Scene, goOn func()) {
			s.Cut.Store(true)
			s.Down(origin)
			goOn()
			s.Works()
			s.Up(origin)
			time.Sleep(5 * time.Minute)
			assert.Equal(s.T, "CREATED", s.Row(origin).State)
			s.Cut.Store(false)
			s.UntilState(origin, done)
		},
	}
	all := rig.LongKinds()
	for i, name := range slices.Sorted(maps.Keys(scenarios)) {
		for j, kind := range slices.Sorted(maps.Keys(all)) {
			happens, k := scenarios[name], rig.LongKinds()[kind] // a set-up may write to its arguments
			// The hook of a test's guest would start the daemon, which the simulation cannot.
			if suite.Sampled() && (i+j)%len(scenarios) != 0 || k.Kind == api.KindBackupTest && name == "2 daemon killed" {
				continue
			}
			t.Run(name+" "+kind, func(t *testing.T) {
				t.Parallel()
				rig.Play(t, k, model.StateBackend, strings.HasPrefix(name, "4"), happens)
			})
		}
	}
}

// shortKinds are commands that run inside of the daemon and cannot go on for now, since libvirt
// or LVM does not answer.
func shortKinds() map[string]rig.LongKind {
	deaf := func(first func(*rig.Rig)) func(*rig.Rig) (func(), func() bool) {
		return func(r *rig.Rig) (func(), func() bool) {
			first(r)
			r.Unresponsive.Store(true)
			return func() { r.Unresponsive.Store(false) }, func() bool { return true }
		}
	}
	return map[string]rig.LongKind{
		"attach": {Kind: api.KindGuestAttach, Args: rig.AttachArgs, Before: deaf(rig.WithData), After: func(r *rig.Rig) {
			assert.Equal(r.T, "ex", r.State(r.A, "vg_two/data"))
			assert.Equal(r.T, map[string]string{"vda": "/dev/vg_san/vm1", "vdb": "/dev/vg_two/data"}, r.Disks())
		}, All: false},
		"detach": {Kind: api.KindGuestDetach, Args: api.DetachArgs{
			Guest: "vm1", Disk: "vdb", Live: true, Config: true,
		}, Before: deaf(func(r *rig.Rig) { r.ThreeDisks(); r.StartVM1() }), After: func(r *rig.Rig) {
			assert.Equal(r.T, "off", r.State(r.A, "vg_san/data"))
			assert.NotContains(r.T, r.Disks(), "vdb")
		}, All: false},
		"linked clone": {Kind: api.KindGuestClone, Args: rig.LinkedArgs, Before: deaf(func(r *rig.Rig) {
			r.CloneSource()
			r.Completes(api.KindVolumeTemplate, rig.TemplateArgs)
		}), After: func(r *rig.Rig) {
			r.Cloned(true, "vg_san/new-vda")
		}, All: false},
		"template": {Kind: api.KindVolumeTemplate, Args: rig.TemplateArgs, Before: taggingHangs, After: func(r *rig.Rig) {
			assert.Contains(r.T, r.Tags("vg_san/vm1"), model.TagShared)
			assert.Equal(r.T, "off", r.State(r.A, "vg_san/vm1"))
		}, All: false},
		"resize": {
			Kind: api.KindVolumeResize, Args: api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}, Before: deaf((*rig.Rig).StartVM1),
			After: func(r *rig.Rig) {
				assert.EqualValues(r.T, 2*rig.Size, r.Size("vg_san/vm1"))
			}, All: false,
		},
	}
}

// TestScenariosInside are the same with commands that run inside of the daemon: a restart
// interrupts them, and they go on. As long as kvm-a lives, nobody else judges.
func TestScenariosInside(t *testing.T) {
	suite.Ordinary(t)
	const origin, executor = "kvm-c", "kvm-a"
	done := model.StateCompleted
	// known: kvm-c has the outcome, which it had to find out if it asked in the meantime.
	known := func(s *rig.Scene) {
		s.UntilState(origin, done, model.StateReconciled)
		assert.Empty(s.T, s.Row(origin).Error)
	}
	for name, happens := range map[string]func(s *rig.Scene, goOn func()){
		"1 connection lost": func(s *rig.Scene, goOn func()) {
			s.Cut.Store(true)
			goOn()
			s.Works()
			time.Sleep(20 * time.Minute)
			assert.Equal(s.T, "CREATED", s.Row(origin).State, "nobody guesses")
			s.Cut.Store(false)
			known(s)
		},
		"2 daemon killed": func(s *rig.Scene, goOn func()) {
			s.Down(executor)
			goOn()
			time.Sleep(5 * time.Minute)
			assert.Equal(s.T, "CREATED", s.Row(origin).State)
			s.Up(executor)
			s.UntilState(executor, done)
			assert.Contains(s.T, s.Path(executor), "INTERRUPTED")
			known(s)
		},
		"3 daemon restarted": func(s *rig.Scene, goOn func()) {
			s.Down(executor)
			s.Up(executor)
			time.Sleep(20 * time.Minute)
			assert.Equal(s.T, "INTERRUPTED", s.Row(executor).State)
			assert.Equal(s.T, "RECONCILE_RETRY", s.Row(origin).State, "%+v", s.Row(origin))
			goOn()
			s.UntilState(executor, done)
			known(s)
		},
		"4 done but timed out": func(s *rig.Scene, goOn func()) {
			s.Cut.Store(true)
			goOn()
			s.Works()
			time.Sleep(10 * time.Minute)
			assert.Contains(s.T, s.Path(origin), "TIMED_OUT")
			s.Cut.Store(false)
			known(s)
		},
		"4 timed out before it is done": func(s *rig.Scene, goOn func()) {
			time.Sleep(20 * time.Minute)
			assert.Contains(s.T, s.Path(executor), "TIMED_OUT")
			goOn()
			s.UntilState(executor, done)
			known(s)
		},
		"5 origin restarted": func(s *rig.Scene, goOn func()) {
			s.Down(origin)
			goOn()
			s.Works()
			time.Sleep(5 * time.Minute)
			s.Up(origin)
			known(s)
		},
	} {
		for kind, k := range shortKinds() {
			t.Run(name+" "+kind, func(t *testing.T) {
				t.Parallel()
				rig.Play(t, k, model.StateProcessing, strings.HasPrefix(name, "4"), happens)
			})
		}
	}
}

// taggingHangs lets every attempt to add a tag time out.
func taggingHangs(r *rig.Rig) (open func(), there func() bool) {
	cluster.AddFault(r.T, r.Cluster, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "--addtag"})
	return func() { require.NoError(r.T, r.Cluster.SAN.ClearFaults()) }, func() bool { return true }
}
