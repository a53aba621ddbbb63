package locking

import (
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/gate"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// twoWithoutGate is two for the tests of fencing, which is all that such hosts have.
func twoWithoutGate(t *testing.T) (c *cluster.Cluster, a, b *cluster.Host) {
	t.Helper()
	c, a, b = two(t)
	c.WithoutGate()
	return c, a, b
}

// switchover migrates vm1 from a to b on a simulated clock.
type switchover struct {
	*testing.T
	c           *cluster.Cluster
	a, b        *cluster.Host
	partitioned atomic.Bool
	options     fakevirt.MigrateOptions
}

func runSwitchover(t *testing.T, name string, test func(*switchover)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			s := &switchover{T: t}
			s.c, s.a, s.b = two(t)
			s.c.Cut.Set(func(string, string, string) bool { return s.partitioned.Load() })
			test(s)
		})
	})
}

// fail runs disturb during the transfer, and has the migration fail at a step.
func (s *switchover) fail(at fakevirt.Step, fault error, disturb func(*switchover)) {
	s.Helper()
	s.options.Step = func(step fakevirt.Step) error {
		if step == fakevirt.StepPerforming && disturb != nil {
			disturb(s)
		}
		if step == at {
			return fault
		}
		return nil
	}
	require.ErrorIs(s, fakevirt.Migrate(ctx, s.a.Virt, s.b.Virt, "vm1", s.options), fault)
}

// settle lets more time pass than leases, retries and surveys need.
func (s *switchover) settle() {
	for range 10 {
		for _, h := range []*cluster.Host{s.a, s.b} {
			if h.Daemon() != nil {
				h.Engine().Kick()
			}
		}
		time.Sleep(30 * time.Second)
	}
}

func (s *switchover) startDaemons() {
	for _, h := range []*cluster.Host{s.a, s.b} {
		if h.Daemon() == nil {
			h.StartDaemon()
		}
	}
	s.settle()
}

func (s *switchover) partition() { s.partitioned.Store(true) }

func (s *switchover) loseJournals() {
	for _, h := range []*cluster.Host{s.a, s.b} {
		h.StopDaemon()
		files, err := filepath.Glob(filepath.Join(h.Dir, "state", "virtlvm.db*"))
		require.NoError(s, err)
		require.NotEmpty(s, files)
		for _, f := range files {
			require.NoError(s, os.Remove(f))
		}
	}
}

func (s *switchover) sourceIs(stateAndLock string) {
	s.Helper()
	assert.Equal(s, stateAndLock, stateOn(s.c, s.a)+" "+s.a.Mode("vm1"))
}

func (s *switchover) tags() string {
	out, err := s.a.Run("vgs", "--noheadings", "-o", "vg_tags", "vg_san")
	require.NoError(s, err)
	return out
}

var switchoverDisturbances = map[string]func(*switchover){
	"undisturbed":                      nil,
	"partitioned":                      (*switchover).partition,
	"without the source's daemon":      func(s *switchover) { s.a.StopDaemon() },
	"without the destination's daemon": func(s *switchover) { s.b.StopDaemon() },
	"partitioned without journals": func(s *switchover) {
		s.partition()
		s.loseJournals()
	},
}

// disturbancesOfAFailure restarts a destination that has lost its journal. Nothing would otherwise tell it to release its volumes.
func disturbancesOfAFailure() map[string]func(*switchover) {
	all := maps.Clone(switchoverDisturbances)
	all["partitioned without journals"] = func(s *switchover) {
		s.partition()
		s.loseJournals()
		s.b.StartDaemon()
	}
	return all
}

func TestGateKeepsAStaleSourcePaused(t *testing.T) {
	suite.Ordinary(t)
	for name, disturb := range switchoverDisturbances {
		runSwitchover(t, name, func(s *switchover) {
			s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, disturb)
			s.sourceIs("paused sh")
			assert.False(s, canWrite(s.a, "vm1"), "libvirt reactivates the images after the refusal")
			assert.Equal(s, "running", stateOn(s.c, s.b))
			s.startDaemons()

			// It stays stale when it is the only copy.
			require.NoError(s, s.b.Virt.Destroy(ctx, "vm1"))
			s.settle()
			require.ErrorContains(s, s.a.Virt.Resume(ctx, "vm1"), "this copy is stale")
			problem(s.T, s.a, destroyIt)

			require.NoError(s, s.a.Virt.Destroy(ctx, "vm1"))
			s.partitioned.Store(false)
			require.NoError(s, s.a.Virt.Start(ctx, "vm1"))
			assert.True(s, canWrite(s.a, "vm1"))
			s.a.StopDaemon()
			s.startDaemons()
			assert.NotContains(s, s.tags(), "virtlvm.resumed")
		})
	}
}

func TestGateDoesNotTrustAnOutdatedStatusFile(t *testing.T) {
	suite.Ordinary(t)
	for name, disturb := range switchoverDisturbances {
		runSwitchover(t, name, func(s *switchover) {
			s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, func(s *switchover) {
				status, err := os.ReadFile(filepath.Join(s.a.Virt.RunDir(), "vm1.xml"))
				require.NoError(s, err)
				require.Contains(s, string(status), "perform3")
				dir := s.TempDir()
				require.NoError(s, os.WriteFile(filepath.Join(dir, "vm1.xml"), status, 0o600))
				s.a.OutdatedStatusDir.Set(dir)
				if disturb != nil {
					disturb(s)
				}
			})
			s.sourceIs("paused sh")
			assert.False(s, canWrite(s.a, "vm1"))
			assert.Equal(s, "running", stateOn(s.c, s.b))
		})
	}
}

func TestGateResumesASourceWhoseDestinationNeverRan(t *testing.T) {
	suite.Ordinary(t)
	for name, disturb := range disturbancesOfAFailure() {
		runSwitchover(t, name, func(s *switchover) {
			s.fail(fakevirt.StepPerformed, fakevirt.ErrReplyLost, disturb)
			s.startDaemons()
			s.sourceIs("running ex")
			assert.Empty(s, s.a.Engine().Status(ctx).Problems)
		})
	}
	runSwitchover(t, "the client has died", func(s *switchover) {
		s.fail(fakevirt.StepPerformed, fakevirt.ErrClientGone, nil)
		s.settle()
		s.sourceIs("running ex")
	})
	runSwitchover(t, "the destination fails with its paused copy", func(s *switchover) {
		s.options.Suspend = true
		s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, (*switchover).partition)
		s.settle()
		s.sourceIs("paused sh")
		problem(s.T, s.a, "power that host off")
		s.b.PowerCut()
		s.settle()
		s.sourceIs("running ex")
	})
	runSwitchover(t, "the destination can tell nobody", func(s *switchover) {
		cluster.AddFault(s.T, s.c, san.Fault{Kind: san.FaultExit, Tool: "vgchange", Stderr: "  I/O error\n"})
		s.options.Step = doAt(fakevirt.StepPerforming, func() error {
			s.partition()
			return nil
		})
		require.ErrorContains(s, fakevirt.Migrate(ctx, s.a.Virt, s.b.Virt, "vm1", s.options), "vg_san cannot be tagged")
		s.settle()
		s.sourceIs("running ex")
	})
	runSwitchover(t, "but not one that was paused before", func(s *switchover) {
		require.NoError(s, s.a.Virt.Suspend(ctx, "vm1"))
		s.fail(fakevirt.StepPerformed, fakevirt.ErrAborted, nil)
		s.settle()
		s.sourceIs("paused ex")
		s.a.StopDaemon()
		require.NoError(s, s.a.Virt.Resume(ctx, "vm1"))
	})
}

func TestRetractionLetsTheSourceContinue(t *testing.T) {
	suite.Ordinary(t)
	continues := func(s *switchover) {
		s.sourceIs("running ex")
		assert.True(s, canWrite(s.a, "vm1"))
		assert.Empty(s, s.a.Engine().Status(ctx).Problems)
		assert.NotContains(s, s.tags(), "virtlvm.resumed")
	}
	for name, disturb := range disturbancesOfAFailure() {
		runSwitchover(t, name, func(s *switchover) {
			s.fail(fakevirt.StepPerformed, fakevirt.ErrCannotContinue, disturb)
			s.startDaemons()
			s.partitioned.Store(false)
			s.settle()
			continues(s)
		})
	}
	runSwitchover(t, "through the SAN alone", func(s *switchover) {
		s.fail(fakevirt.StepPerformed, fakevirt.ErrCannotContinue, (*switchover).partition)
		s.settle()
		continues(s)
	})
	runSwitchover(t, "after the source has been isolated", func(s *switchover) {
		s.fail(fakevirt.StepPerformed, fakevirt.ErrCannotContinue, func(s *switchover) { s.b.StopDaemon() })
		s.settle()
		s.sourceIs("paused sh")
		require.False(s, canWrite(s.a, "vm1"))
		s.startDaemons()
		continues(s)
	})
	runSwitchover(t, "but not without the destination's evidence", func(s *switchover) {
		s.fail(fakevirt.StepPerformed, fakevirt.ErrCannotContinue, func(s *switchover) { s.b.StopDaemon() })
		require.NoError(s, os.RemoveAll(gate.StoreIn(filepath.Join(s.b.Dir, "run", s.b.BootID())).Dir))
		s.startDaemons()
		s.sourceIs("paused sh")
		problem(s.T, s.a, "may have run on kvm-b")
	})
}

func TestGateCausesNoOutage(t *testing.T) {
	suite.Ordinary(t)
	for name, disturb := range switchoverDisturbances {
		runSwitchover(t, "a failure before the switchover, "+name, func(s *switchover) {
			s.fail(fakevirt.StepPaused, fakevirt.ErrAborted, disturb)
			assert.Equal(s, "running", stateOn(s.c, s.a))
			require.NoError(s, s.a.Virt.Suspend(ctx, "vm1"))
			require.NoError(s, s.a.Virt.Resume(ctx, "vm1"))
		})
	}
	runSwitchover(t, "QEMU knows that a peer-to-peer transfer was incomplete", func(s *switchover) {
		s.b.Ungated.Store(true)
		s.options.P2P = true
		s.fail(fakevirt.StepPaused, fakevirt.ErrAborted, func(s *switchover) { s.b.StopDaemon() })
		s.settle()
		s.sourceIs("running sh")
	})
	runSwitchover(t, "a guest that has arrived paused resumes without daemons", func(s *switchover) {
		require.NoError(s, fakevirt.Migrate(ctx, s.a.Virt, s.b.Virt, "vm1", fakevirt.MigrateOptions{Suspend: true}))
		s.settle()
		s.loseJournals()
		require.NoError(s, s.b.Virt.Resume(ctx, "vm1"))
		assert.NotContains(s, s.tags(), "virtlvm.resumed")
	})
}

func TestGateBesideAHostWithoutIt(t *testing.T) {
	suite.Ordinary(t)
	runSwitchover(t, "the silence of such a destination proves nothing", func(s *switchover) {
		s.b.Ungated.Store(true)
		s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, (*switchover).partition)
		s.b.PowerCut()
		s.settle()
		s.sourceIs("paused sh")
		require.ErrorContains(s, s.a.Virt.Resume(ctx, "vm1"), "may have run on kvm-b")

		s.a.BreakGlass.Store(true)
		require.NoError(s, s.a.Virt.Resume(ctx, "vm1"))
		s.settle()
		s.sourceIs("running ex")
	})
	runSwitchover(t, "such a source is fenced through the SAN", func(s *switchover) {
		s.a.Ungated.Store(true)
		s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, (*switchover).partition)
		s.settle()
		fenced(s.T, s.c, s.a, s.b)
	})
	runSwitchover(t, "such a source is not fenced for a copy that never ran", func(s *switchover) {
		s.a.Ungated.Store(true)
		s.options.Suspend = true
		s.fail(fakevirt.StepSwitched, fakevirt.ErrReplyLost, (*switchover).partition)
		s.settle()
		s.partitioned.Store(false)
		s.settle()
		s.sourceIs("running sh")
		problem(s.T, s.a, "has a stale paused copy on kvm-b")
		require.ErrorContains(s, s.b.Virt.Resume(ctx, "vm1"), "has continued on kvm-a")
	})
}
