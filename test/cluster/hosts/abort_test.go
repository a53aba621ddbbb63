package hosts

import (
	"context"
	"io"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// silentQEMU is the QEMU of vm1 on kvm-a, in a migration that sends nothing. An abort leaves it blocked until its connections are cut.
type silentQEMU struct {
	migration.Libvirt
	version        uint64
	aborted, waits atomic.Bool
	cut            chan struct{}
	cutConnections func()
	signalled      atomic.Bool // virsh
	commandLine    cluster.Setting[string]
	calls          cluster.Setting[string] // those of an abort, in their order
}

func (*silentQEMU) MigrationProgress(context.Context, string) (int64, bool, error) {
	return 1, false, nil
}

func (q *silentQEMU) MigrationStatus(context.Context, string) (string, error) {
	switch {
	case q.isCut():
		return "cancelled", nil
	case q.aborted.Load():
		return "cancelling", nil
	}
	return "active", nil
}

func (q *silentQEMU) record(call string) { q.calls.Set(q.calls.Get() + call + " ") }

func (q *silentQEMU) StallMigration(int) (resume func(), err error) {
	q.record("stall")
	return func() { q.record("resume") }, nil
}

func (q *silentQEMU) CutMigration(context.Context, string) error {
	q.record("cut")
	q.cutConnections()
	return nil
}

func (q *silentQEMU) VersionOfProcess(context.Context, string, int) (uint64, error) {
	return q.version, nil
}

func (q *silentQEMU) isCut() bool {
	select {
	case <-q.cut:
		return true
	default:
		return false
	}
}

// blockAt starts vm1, whose migration will block at a step. Like the real one, its virsh passes no signal on to libvirt.
func blockAt(t *testing.T, step fakevirt.Step) (*rig.Rig, *silentQEMU) {
	r := rig.New(t)
	q := &silentQEMU{version: 10_000_000, cut: make(chan struct{})}
	q.cutConnections = sync.OnceFunc(func() { close(q.cut) })
	t.Cleanup(q.cutConnections)

	r.A.StopDaemon()
	r.Cluster.Options.Break = func(d *cluster.Daemon, e *engine.Deps) {
		if d.Host != r.A {
			return
		}
		q.Libvirt = e.Sources
		e.Sources = q
		e.AbortJob = func(ctx context.Context, uuid string) error {
			q.record("abort")
			q.aborted.Store(true)
			return r.A.Virt.AbortJob(ctx, uuid)
		}
	}
	r.A.StartDaemon()

	program := r.Jobs["kvm-a"].Run
	r.Jobs["kvm-a"].Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
		q.commandLine.Set(strings.Join(argv, " "))
		defer context.AfterFunc(ctx, func() { q.signalled.Store(true) })()
		return program(context.WithoutCancel(ctx), argv, stdout, stderr)
	}
	r.Step = func(s fakevirt.Step) error {
		if s == step {
			q.waits.Store(true)
			<-q.cut
		}
		return nil
	}
	r.StartVM1()
	return r, q
}

// begin takes a command to the step at which its migration blocks.
func (q *silentQEMU) begin(r *rig.Rig, kind string, args any) *rig.Work {
	w := r.MustAsk(r.A, kind, args)
	require.Eventually(r.T, func() bool {
		w.Once()
		return q.waits.Load()
	}, time.Minute, 10*time.Millisecond)
	return w
}

func TestCancellationEndsASilentMigration(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		kind string
		args any
	}{
		"migrate":      {api.KindGuestMigrate, rig.MigrateArgs},
		"move":         {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}},
		"with volumes": {api.KindGuestMove, rig.WithVolumes},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, q := blockAt(t, fakevirt.StepPerforming)
				w := q.begin(r, tt.kind, tt.args)
				cancelled := time.Now()
				w.Cancel("by a test")
				assert.Contains(t, w.EndsAs(command.NotDone), "cancelled")
				assert.Less(t, time.Since(cancelled), 5*time.Second)
				assert.Regexp(t, "^stall abort cut resume ", q.calls.Get(), "another order can crash QEMU")
				cluster.AwaitMode(t, r.A, "ex")
				r.MustAsk(r.A, tt.kind, tt.args).EndsAs(command.Done)
			})
		})
	}
}

func TestCancellationDoesNotWaitForADeadDestination(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		r, q := blockAt(t, fakevirt.StepPerforming)
		w := q.begin(r, api.KindGuestMigrate, rig.MigrateArgs)
		r.B.PowerCut()
		w.Cancel("by a test")
		assert.Contains(t, w.EndsAs(command.NotDone), "vm1 is still on kvm-a, and kvm-b does not respond")
		assert.Equal(t, "sh", r.A.Mode("vm1"), "the lock of kvm-b has not expired")
		r.Cluster.Advance(5 * time.Minute)
		cluster.AwaitMode(t, r.A, "ex")
	})
}

func TestCancellationLeavesASwitchoverAlone(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		r, q := blockAt(t, fakevirt.StepPerformed)
		w := q.begin(r, api.KindGuestMigrate, rig.MigrateArgs)
		w.Cancel("by a test")
		w.Tick = func(command.Status) { time.Sleep(time.Second) }
		w.Tries(20)
		assert.False(t, q.aborted.Load() || q.isCut() || q.signalled.Load())
		w.Tries(15)
		assert.True(t, q.signalled.Load(), "the destination may never answer")

		q.cutConnections()
		w.EndsAs(command.Done)
		r.RunsOn(r.B)
	})
}

func TestSilentMigrationOfVirshIsEnded(t *testing.T) {
	suite.Ordinary(t)
	for abortedByHand, limit := range map[bool]time.Duration{true: 0, false: migration.SilenceLimit} {
		synctest.Test(t, func(t *testing.T) {
			r, q := blockAt(t, fakevirt.StepPerforming)
			var began time.Time
			err := fakevirt.Migrate(t.Context(), r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				began = time.Now()
				r.A.Engine().Kick()
				q.aborted.Store(abortedByHand && s == fakevirt.StepPerforming)
				return r.Step(s)
			}})
			require.ErrorIs(t, err, fakevirt.ErrAborted)
			assert.WithinRange(t, time.Now(), began.Add(limit), began.Add(limit+15*time.Second))
			cluster.AwaitMode(t, r.A, "ex")
		})
	}
}

func TestOldQEMUGetsOneConnection(t *testing.T) {
	suite.Ordinary(t)
	for version, connections := range map[uint64]string{7_002_022: "1", 9_000_000: "4"} {
		r, q := blockAt(t, "")
		q.version = version
		r.SucceedsOn(r.A, api.KindGuestMigrate, rig.MigrateArgs)
		assert.Contains(t, q.commandLine.Get(), "--parallel --parallel-connections "+connections+" --tls")
	}
}

// stuckArrival has the status of kvm-b show a libvirt that waits for its QEMU at the end of an incoming migration.
type stuckArrival struct{ env.Guests }

func (s stuckArrival) Observe() (running.Snapshot, error) {
	snap, err := s.Guests.Observe()
	snap.ByUUID = maps.Clone(snap.ByUUID)
	for uuid, g := range snap.ByUUID {
		if g.Job.Async == running.JobIn {
			g.Job.Phase = "finish3"
			snap.ByUUID[uuid] = g
		}
	}
	return snap, err
}

func TestDestinationKeepsAGuestThatIsStillBeingSent(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		r := rig.New(t)
		r.B.StopDaemon()
		r.Cluster.Options.Break = func(_ *cluster.Daemon, e *engine.Deps) { e.Guests = stuckArrival{e.Guests} }
		r.B.StartDaemon()
		r.StartVM1()
		r.Step = func(s fakevirt.Step) error {
			if s == fakevirt.StepPerforming || s == fakevirt.StepPerformed {
				r.B.Engine().Kick()
				time.Sleep(20 * time.Second)
			}
			return nil
		}
		require.NoError(t, fakevirt.Migrate(t.Context(), r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: r.Step}))
		r.RunsOn(r.B)
	})
}
