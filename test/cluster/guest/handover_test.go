package guest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// missHandovers lets no host hand over the state of a guest.
func missHandovers(r *rig.Rig) {
	r.Cluster.Cut.Set(func(_, _, path string) bool { return path == "/v1/peer/registry/handover" })
}

func TestHandedStateStartsWithoutItsHost(t *testing.T) {
	suite.Ordinary(t)
	for name, fail := range map[string]func(*rig.Rig){
		"silent": func(r *rig.Rig) { r.B.StopDaemon() },
		"down":   func(r *rig.Rig) { failHost(r, r.B) },
		"down, and the disk was locked here": func(r *rig.Rig) {
			failHost(r, r.B)
			lockOnce(r, r.A)
		},
		"down, and a command has used the state": func(r *rig.Rig) {
			failHost(r, r.B)
			r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		},
		"handed over again after a lock there": func(r *rig.Rig) {
			lockOnce(r, r.B)
			r.B.Node().Registry.States().HandOverAll(ctx)
			failHost(r, r.B)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			runWithState(r, r.B, "second")
			fail(r)
			r.StartOn(r.A)
			assertState(r, r.A, "second")
		})
	}
}

func TestLateHandoverEndsARefusal(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	r.StartOn(r.B)
	writeState(r, r.B, "second")
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "it was not handed over")

	r.Cluster.Cut.Set(nil)
	r.B.Node().Registry.States().HandOverAll(ctx)
	failHost(r, r.B)
	r.StartOn(r.A)
	assertState(r, r.A, "second")
}

// udev can have a volume open when libvirt calls the release hook.
func TestHandoverFollowsALateRelease(t *testing.T) {
	suite.Ordinary(t)
	const udev = 4242
	stopWhileOpen := func(r *rig.Rig) {
		r.StartOn(r.B)
		writeState(r, r.B, "second")
		require.NoError(r.T, r.B.LVM.Open("vg_san", "vm1", udev))
		require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		r.B.Node().Registry.States().HandOverAll(ctx)
		require.NoError(r.T, r.B.LVM.CloseVolume("vg_san", "vm1", udev))
	}
	for name, scenario := range map[string]func(*rig.Rig){
		"before the next scan": func(r *rig.Rig) {
			running, stop := context.WithCancel(ctx)
			var loop sync.WaitGroup
			defer loop.Wait()
			defer stop()
			loop.Go(func() { r.B.Node().Registry.Run(running, time.Hour) })
			stopWhileOpen(r)
			require.Eventually(r.T, func() bool { return r.A.Node().Registry.States().HasHandover(cluster.UUID(1)) },
				5*time.Minute, 10*time.Millisecond)
		},
		"in a drain": func(r *rig.Rig) {
			stopWhileOpen(r)
			require.Eventually(r.T, func() bool { return !r.B.Node().Engine.Holds.Any(func(model.Hold) bool { return true }) },
				5*time.Minute, 10*time.Millisecond)
			r.SucceedsOn(r.B, api.KindHostDrain, api.DrainArgs{Host: r.B.Name})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			scenario(r)
			failHost(r, r.B)
			r.StartOn(r.A)
			assertState(r, r.A, "second")
		})
	}
}

func TestHandoverDoesNotCoverARunThatNobodySaw(t *testing.T) {
	suite.Ordinary(t)
	for name, then := range map[string]func(*rig.Rig){
		"the lease names that host": func(*rig.Rig) {},
		"the disk was locked here":  func(r *rig.Rig) { lockOnce(r, r.A) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			runWithState(r, r.B, "second")
			r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
			runWithState(r, r.B, "third")
			for _, tag := range r.LookUp("vg_san/vm1").TagsWith("virtlvm.started") { // as if LVM had refused it
				r.ChangeLV("--deltag", tag, "vg_san/vm1")
			}
			failHost(r, r.B)
			then(r)
			require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "its disks have been locked since")
		})
	}
}

func TestSavedGuestIsNotHandedOver(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	runWithState(r, r.B, "second")
	r.StartOn(r.B)
	require.NoError(t, r.B.Virt.ManagedSave(ctx, "vm1"))
	r.B.Node().Registry.States().HandOverAll(ctx)
	failHost(r, r.B)
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "it was not handed over at a stop without saved memory")
}

func TestReportedImageKeepsAGuestFromBootingElsewhere(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.B)
	require.NoError(t, r.B.Virt.ManagedSave(ctx, "vm1"))
	r.B.Node().Profiles.Pass(ctx)
	failHost(r, r.B)
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "'virtlvm guest start vm1 --discard-saved'")
	r.SetMemory(r.A, 4096)
	r.Completes(api.KindGuestStart, api.StartArgs{Guest: "vm1", DiscardSaved: true})
	cluster.AwaitMode(t, r.A, "ex")
}

func TestGuestStartUsesTheHandedState(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	runWithState(r, r.B, "second")
	r.B.StopDaemon()
	r.SetMemory(r.A, 4096)
	r.Completes(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
	assertState(r, r.A, "second")
}

func TestPreviousReleaseGetsNoHandover(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	r.A.Release.Set(cluster.PreviousRelease)
	runWithState(r, r.B, "second")
	require.False(t, r.A.Node().Registry.States().HasHandover(cluster.UUID(1)))
	r.StartOn(r.A)
	assertState(r, r.A, "second")
}
