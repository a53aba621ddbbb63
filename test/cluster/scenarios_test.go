package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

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

// taggingHangs lets every attempt to add a tag time out.
func taggingHangs(r *rig) (open func(), there func() bool) {
	fault(r.t, r.c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "--addtag"})
	return func() { require.NoError(r.t, r.c.SAN.ClearFaults()) }, func() bool { return true }
}
