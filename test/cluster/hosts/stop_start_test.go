package hosts

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// hangingStarts makes the starts of a guest hang in a hook.
type hangingStarts struct {
	attempts atomic.Int32
	hanging  chan struct{} // receives when a start begins to hang
}

// hangStarts makes each start of a guest hang for 40 seconds before virtlvm's hook gets an operation. QEMU then fails, if so requested.
func hangStarts(f *rig.Fleet, guest, op string, fails bool) *hangingStarts {
	s := &hangingStarts{hanging: make(chan struct{}, 100)}
	f.Cluster.Spy.Set(func(host string, call fakevirt.HookCall) {
		if call.Guest != guest || call.Op != op {
			return
		}
		s.attempts.Add(1)
		s.hanging <- struct{}{}
		time.Sleep(40 * time.Second)
		f.Cluster.Hosts[host].QEMUs.FailNext.Store(fails)
	})
	return s
}

// requireObeyed stops a guest once its start hangs, and requires that this was the last attempt.
func (s *hangingStarts) requireObeyed(f *rig.Fleet, stop api.StopArgs) {
	<-s.hanging
	f.Must(api.KindGuestStop, stop)
	require.NotContains(f.T, f.Places(), stop.Guest)
	time.Sleep(3 * time.Minute)
	require.NotContains(f.T, f.Places(), stop.Guest)
	require.EqualValues(f.T, 1, s.attempts.Swap(0))
}

func TestAStopIsObeyedDuringAHangingStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "deaf", Force: true})
		for _, op := range []string{"prepare", "start"} {
			for _, force := range []bool{false, true} {
				t.Log(op, force)
				starts := hangStarts(f, "deaf", op, false)
				f.SubmitOn(f.A, api.KindGuestStart, api.StartArgs{Guest: "deaf", On: "kvm-b"})
				starts.requireObeyed(f, api.StopArgs{Guest: "deaf", Force: force})
			}
		}

		starts := hangStarts(f, "deaf", "start", false)
		go func() { assert.NoError(t, f.Hosts[1].Virt.Start(ctx, "deaf")) }()
		starts.requireObeyed(f, api.StopArgs{Guest: "deaf"})

		f.Cluster.Spy.Set(nil)
		f.Must(api.KindGuestStart, api.StartArgs{Guest: "deaf"})
		starts = hangStarts(f, "deaf", "prepare", false)
		f.SubmitOn(f.A, api.KindGuestReboot, api.StopArgs{Guest: "deaf", Force: true})
		starts.requireObeyed(f, api.StopArgs{Guest: "deaf"})
	})
}

func TestAStopDuringAResumeDoesNotPowerOff(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		require.NoError(t, f.A.Virt.ManagedSave(ctx, "deaf"))
		time.Sleep(10 * time.Second)
		starts := hangStarts(f, "deaf", "start", false)
		f.SubmitOn(f.A, api.KindGuestStart, api.StartArgs{Guest: "deaf"})
		<-starts.hanging
		assert.Contains(t, f.SubmitOnLast(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 10}).Error, "is still starting on kvm-a")
		assert.Contains(t, f.SubmitOnLast(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 60}).Error, "did not shut down")
		assert.Contains(t, f.Places(), "deaf")
	})
}

func TestAStopEndsTheAttemptsOfAStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(_ *testing.T, f *rig.Fleet) {
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db"})
		starts := &hangingStarts{hanging: make(chan struct{}, 100)}
		f.Jobs["kvm-b"].Run = func(_ context.Context, _ []string, _, stderr io.Writer) int {
			starts.attempts.Add(1)
			starts.hanging <- struct{}{}
			time.Sleep(10 * time.Second)
			_, _ = fmt.Fprintln(stderr, "error:", jobrun.SilentFork)
			return 1
		}
		start := api.StartArgs{Guest: "db", On: "kvm-b"}
		f.SubmitOn(f.A, api.KindGuestStart, start)
		starts.requireObeyed(f, api.StopArgs{Guest: "db"})

		require.NotEmpty(f.T, f.SubmitOnLast(api.KindGuestStart, start).Error)
		assert.EqualValues(f.T, 3, starts.attempts.Load(), "without a stop")
	})
}

func TestAStopEndsAnAutomaticRestart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		for _, op := range []string{"prepare", "start"} {
			for _, fails := range []bool{false, true} {
				t.Log(op, fails)
				starts := hangStarts(f, "db", op, fails)
				require.NoError(t, f.Cluster.Hosts[f.Places()["db"]].Virt.Crash(ctx, "db"))
				starts.requireObeyed(f, api.StopArgs{Guest: "db"})

				f.Cluster.Spy.Set(nil)
				for _, h := range f.Hosts {
					h.QEMUs.FailNext.Store(false)
				}
				f.Must(api.KindGuestStart, api.StartArgs{Guest: "db"})
			}
		}
	})
}

func TestAStopIsObeyedDuringAClusterStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindClusterShutdown, api.ShutdownArgs{})
		starts := hangStarts(f, "db", "start", true)
		f.SubmitOn(f.A, api.KindClusterStart, api.ClusterStartArgs{})
		time.Sleep(time.Second)
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "web1"}) // before its turn
		starts.requireObeyed(f, api.StopArgs{Guest: "db"})
		assert.NotContains(t, f.Places(), "web1")
		assert.Len(t, f.Places(), 3)
		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "no guest is waiting")
	})
}
