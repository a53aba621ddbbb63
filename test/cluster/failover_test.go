package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func (f *fleet) haStatus() api.HAStatus {
	s, err := f.hosts[1].Node().Failover.Status(ctx)
	require.NoError(f.t, err)
	return s
}

func TestGuestsStayUnlessAnotherHostHasTheirNetwork(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.calls("")
		untouched := func(event string) {
			time.Sleep(3 * time.Minute)
			guests, _ := f.calls("release")
			require.Empty(t, guests, event)
		}
		f.a.setUplink(false)
		untouched("the setting is off")
		assert.Equal(t, []string{"br0"}, f.haStatus().Hosts[0].NoUplink)

		f.hosts[1].setUplink(false)
		f.hosts[2].setUplink(false)
		f.enableFailover()
		untouched("the switch is dead")
		assert.Len(t, f.haStatus().Hosts[0].Leaving, len(f.policies))

		for range 8 {
			f.hosts[1].setUplink(true)
			time.Sleep(40 * time.Second)
			f.hosts[1].setUplink(false)
		}
		untouched("the other host's link flaps")

		f.a.setUplink(true)
		f.hosts[1].setUplink(true)
		f.a.isolate()
		untouched("the hosts are partitioned")
		assert.Equal(t, api.HAHostUnreachable, f.haStatus().Hosts[0].State)
	})
}

func TestGuestsMigrateAwayFromALostUplinkAndDoNotReturn(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.enableFailover()
		f.hosts[2].setUplink(false)
		f.a.setUplink(false)
		f.calls("")
		f.awaitEmpty(f.a)
		migrated, _ := f.calls("migrate")
		assert.Len(t, migrated, len(f.policies))
		assert.Len(t, f.guestsOn(f.hosts[1]), len(f.policies))

		f.a.setUplink(true)
		f.hosts[1].setUplink(false)
		time.Sleep(5 * time.Minute)
		assert.Empty(t, f.guestsOn(f.a))
		skipNoReturn(f.hosts)
		f.awaitEmpty(f.hosts[1])
	})
}

func TestGuestsOfAnIsolatedHostRestartInOrder(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(_ *testing.T, f *fleet) {
		f.enableFailover()
		f.calls("")
		f.a.setUplink(false)
		f.a.isolate()
		f.awaitEmpty(f.a)
		f.requireBootOrder()
		f.requireApart()
	})
}

// brokenQEMU fails in a way that placement cannot foresee.
type brokenQEMU struct{ guestsync.Libvirt }

func (brokenQEMU) Start(context.Context, string) error {
	return api.NewError(api.KindInternal, "QEMU has exited")
}

func TestAGuestThatStartsNowhereElseIsRebootedOnce(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.enableFailover()
		synctest.Wait()
		for _, h := range f.hosts[1:] {
			h.Node().Registry.Libvirt = brokenQEMU{h.Node().Registry.Libvirt}
		}
		f.calls("")
		f.a.setUplink(false)
		f.a.isolate()
		time.Sleep(15 * time.Minute)
		started, _ := f.calls("started")
		assert.Len(t, started, len(f.policies), started)
		assert.Len(t, f.guestsOn(f.a), len(f.policies), f.problems())
	})
}

func TestPlacementAvoidsALostUplink(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.hosts[1].setUplink(false)
		f.hosts[2].setUplink(false)
		f.must(api.KindClusterBalance, api.BalanceArgs{})
		f.must(api.KindGuestStop, api.StopArgs{Guest: "db"})
		f.must(api.KindGuestStart, api.StartArgs{Guest: "db"})
		assert.Contains(t, f.submit(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}).Error, "lost the uplink of br0")
		assert.Len(t, f.guestsOn(f.a), len(f.policies))

		f.hosts[2].setUplink(true)
		f.cut(f.a)
		f.awaitRunning(len(f.policies))
		assert.Empty(t, f.guestsOn(f.hosts[1]))
	})
}

func TestARequestReachesAnIsolatedHost(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.add("deaf", 11)
		f.add("private", 12)
		f.must(api.KindGuestRegister, api.RegisterArgs{Guest: "deaf"})
		f.must(api.KindHAEnable, api.HAArgs{Guest: "web2", Hosts: &[]string{"kvm-a"}})
		f.a.isolate()
		c := f.submit(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a", Timeout: 20})
		assert.Regexp(t, `private \(it is not registered\), web2 \(no destination.*restarted .*deaf to kvm-`, c.Error)
		assert.Equal(t, []string{"private", "web2"}, f.guestsOn(f.a))
		assert.Len(t, f.places(), 7)

		f.c.Cut.Set(nil)
		assert.True(t, f.a.Node().Deps().Placement().Mark.Drained())
		require.NoError(t, f.a.Virt.Shutdown(ctx, "web2"))
		f.must(api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"})
		time.Sleep(time.Minute)
		assert.Subset(t, f.guestsOn(f.a), []string{"db", "deaf"})
		assert.NotContains(t, f.places(), "web2", "its stop was deliberate")
	})
}

func TestAnUnansweredRequestHasNoLaterEffect(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		args := api.EvacuateHostArgs{Host: "kvm-a"}
		f.stop[f.a]()
		f.a.StopDaemon()
		assert.Contains(t, f.submit(api.KindHostEvacuate, args).Error, "has not answered")

		f.submitOn(f.hosts[2], api.KindHostEvacuate, args)
		time.Sleep(10 * time.Second)
		f.cut(f.hosts[2])
		f.launch(f.a)
		time.Sleep(5 * time.Minute)
		assert.Len(t, f.guestsOn(f.a), len(f.policies))
		assert.False(t, f.a.Node().Deps().Placement().Mark.Drained())
	})
}

func TestAStopDuringAnEvacuationIsDeliberate(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.addDeaf()
		f.submitOn(f.hosts[2], api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"})
		for len(f.guestsOn(f.a)) > 1 {
			time.Sleep(time.Second)
		}
		f.must(api.KindGuestStop, api.StopArgs{Guest: "deaf", Force: true})
		time.Sleep(5 * time.Minute)
		assert.Len(t, f.places(), len(f.policies))
	})
}

func TestAHostMigratesItsGuestsAtShutdownAndTakesThemBack(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		assert.Contains(t, f.submit(api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Shutdown: true}).Error, "is not shutting down")
		f.hosts[2].goingDown.Store(true)
		f.calls("")
		require.Empty(t, f.shutDownHost(f.a).Error)
		assert.Len(t, f.guestsOn(f.hosts[1]), len(f.policies))
		f.Recover("kvm-a")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, 3, len(f.guestsOn(f.a)), "all but one of each keep-apart group: %v", f.places())
		assert.Empty(t, f.haStatus().Hosts[0].Returning)

		f.hosts[1].goingDown.Store(true)
		began := time.Now()
		assert.Contains(t, f.shutDownHost(f.a).Error, "it is shutting down")
		assert.Less(t, time.Since(began), 5*time.Second)
	})
}

func TestAShutdownEndsItsMigrationsAtTheDeadline(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.step = func(fakevirt.Step) error {
			time.Sleep(30 * time.Second)
			return nil
		}
		f.a.goingDown.Store(true)
		c := f.Submit("kvm-a", api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Shutdown: true, Parallel: 1})
		assert.Contains(t, c.Error, "its migration had not started")
		assert.Less(t, c.Finished.Sub(c.Created), 10*time.Minute)
	})
}

func TestOlderHostsAreNamed(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.a.release.Set("24c8fcac")
		assert.Equal(t, api.HAHostOutdated, f.haStatus().Hosts[0].State)
		assert.Contains(t, f.must(api.KindHASet, api.HASetArgs{NetworkFailover: new(true)}), "virtlvm on kvm-a neither")
		assert.Contains(t, f.submit(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"}).Error, "too old")
	})
}

func TestAHungGuestIsRestartedWithinItsLimit(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.must(api.KindHAEnable, api.HAArgs{Guest: "db", MaxRestarts: new(2), Hosts: &[]string{"kvm-a"}})
		hangs, written := f.a.Node().Hangs(f.a.Probes()), int64(0)
		hangs.Load = func(context.Context) (map[string]api.LoadCounters, error) {
			return map[string]api.LoadCounters{UUID(3): {Disk: &api.Traffic{Out: written}}}, nil
		}
		restartsWithin := func(d time.Duration, each func()) int {
			f.calls("")
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
				each()
				hangs.Pass(ctx)
			}
			guests, _ := f.calls("started")
			return len(guests)
		}
		report := func(m rpc.Mishap) {
			g, err := f.a.Node().Deps().Local().Running("db")
			require.NoError(t, err)
			m.Guest, m.UUID, m.ID = g.Name, g.UUID, g.ID
			f.a.Node().Mishaps.Add(m)
		}

		report(rpc.Mishap{Dumping: true})
		assert.Zero(t, restartsWithin(4*time.Minute, func() { written++ }), "it is writing its crash dump")
		report(rpc.Mishap{Rebooted: true})
		assert.Zero(t, restartsWithin(3*time.Minute, func() {}), "it has rebooted by itself")
		report(rpc.Mishap{Dumping: true})
		assert.Equal(t, 1, restartsWithin(3*time.Minute, func() {}), "it hangs after its crash dump")

		require.NoError(t, f.a.Virt.Panic(ctx, "db"))
		assert.Equal(t, 1, restartsWithin(time.Minute, func() {}))
		assert.Equal(t, "P6 panic", hostFile(f.a, "/state/screenshots/db.ppm"))

		report(rpc.Mishap{Watchdog: "reset"})
		assert.Zero(t, restartsWithin(time.Minute, func() {}))
		assert.Contains(t, f.problems(), "it has failed after 2 restarts")
	})
}
