package hosts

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func haStatus(f *rig.Fleet) api.HAStatus {
	s, err := f.Hosts[1].Node().Failover.Status(ctx)
	require.NoError(f.T, err)
	return s
}

func TestGuestsStayUnlessAnotherHostHasTheirNetwork(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Calls("")
		untouched := func(event string) {
			time.Sleep(3 * time.Minute)
			guests, _ := f.Calls("release")
			require.Empty(t, guests, event)
		}
		f.A.SetUplink(false)
		untouched("the setting is off")
		assert.Equal(t, []string{"br0"}, haStatus(f).Hosts[0].NoUplink)

		f.Hosts[1].SetUplink(false)
		f.Hosts[2].SetUplink(false)
		f.EnableFailover()
		untouched("the switch is dead")
		assert.Len(t, haStatus(f).Hosts[0].Leaving, len(f.Policies))

		for range 8 {
			f.Hosts[1].SetUplink(true)
			time.Sleep(40 * time.Second)
			f.Hosts[1].SetUplink(false)
		}
		untouched("the other host's link flaps")

		f.A.SetUplink(true)
		f.Hosts[1].SetUplink(true)
		f.A.Isolate()
		untouched("the hosts are partitioned")
		assert.Equal(t, api.HAHostUnreachable, haStatus(f).Hosts[0].State)
	})
}

func TestGuestsMigrateAwayFromALostUplinkAndDoNotReturn(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.EnableFailover()
		f.Hosts[2].SetUplink(false)
		f.A.SetUplink(false)
		f.Calls("")
		f.AwaitEmpty(f.A)
		migrated, _ := f.Calls("migrate")
		assert.Len(t, migrated, len(f.Policies))
		assert.Len(t, f.GuestsOn(f.Hosts[1]), len(f.Policies))

		f.A.SetUplink(true)
		f.Hosts[1].SetUplink(false)
		time.Sleep(5 * time.Minute)
		assert.Empty(t, f.GuestsOn(f.A))
		cluster.SkipNoReturn(f.Hosts)
		f.AwaitEmpty(f.Hosts[1])
	})
}

func TestGuestsOfAnIsolatedHostRestartInOrder(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(_ *testing.T, f *rig.Fleet) {
		f.EnableFailover()
		f.Calls("")
		f.A.SetUplink(false)
		f.A.Isolate()
		f.AwaitEmpty(f.A)
		f.RequireBootOrder()
		f.RequireApart()
	})
}

// brokenQEMU fails in a way that placement cannot foresee.
type brokenQEMU struct{ guestsync.Libvirt }

func (brokenQEMU) Start(context.Context, string) error {
	return api.NewError(api.KindInternal, "QEMU has exited")
}

func TestAGuestThatStartsNowhereElseIsRebootedOnce(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.EnableFailover()
		synctest.Wait()
		for _, h := range f.Hosts[1:] {
			h.Node().Registry.Libvirt = brokenQEMU{h.Node().Registry.Libvirt}
		}
		f.Calls("")
		f.A.SetUplink(false)
		f.A.Isolate()
		time.Sleep(15 * time.Minute)
		started, _ := f.Calls("started")
		assert.Len(t, started, len(f.Policies), started)
		assert.Len(t, f.GuestsOn(f.A), len(f.Policies), f.Problems())
	})
}

func TestPlacementAvoidsALostUplink(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Hosts[1].SetUplink(false)
		f.Hosts[2].SetUplink(false)
		f.Must(api.KindClusterBalance, api.BalanceArgs{})
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db"})
		f.Must(api.KindGuestStart, api.StartArgs{Guest: "db"})
		assert.Contains(t, f.SubmitOnLast(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}).Error, "lost the uplink of br0")
		assert.Len(t, f.GuestsOn(f.A), len(f.Policies))

		f.Hosts[2].SetUplink(true)
		f.Cut(f.A)
		f.AwaitRunning(len(f.Policies))
		assert.Empty(t, f.GuestsOn(f.Hosts[1]))
	})
}

func TestARequestReachesAnIsolatedHost(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Add("deaf", 11)
		f.Add("private", 12)
		f.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "deaf"})
		f.Must(api.KindHAEnable, api.HAArgs{Guest: "web2", Hosts: &[]string{"kvm-a"}})
		f.A.Isolate()
		c := f.SubmitOnLast(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a", Timeout: 20})
		assert.Regexp(t, `private \(it is not registered\), web2 \(no destination.*restarted .*deaf to kvm-`, c.Error)
		assert.Equal(t, []string{"private", "web2"}, f.GuestsOn(f.A))
		assert.Len(t, f.Places(), 7)

		f.Cluster.Cut.Set(nil)
		assert.True(t, f.A.Node().Deps().Placement().Mark.Drained())
		require.NoError(t, f.A.Virt.Shutdown(ctx, "web2"))
		f.Must(api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"})
		time.Sleep(time.Minute)
		assert.Subset(t, f.GuestsOn(f.A), []string{"db", "deaf"})
		assert.NotContains(t, f.Places(), "web2", "its stop was deliberate")
	})
}

func TestAnUnansweredRequestHasNoLaterEffect(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		args := api.EvacuateHostArgs{Host: "kvm-a"}
		f.StopLoops[f.A]()
		f.A.StopDaemon()
		assert.Contains(t, f.SubmitOnLast(api.KindHostEvacuate, args).Error, "has not answered")

		f.SubmitOn(f.Hosts[2], api.KindHostEvacuate, args)
		time.Sleep(10 * time.Second)
		f.Cut(f.Hosts[2])
		f.Launch(f.A)
		time.Sleep(5 * time.Minute)
		assert.Len(t, f.GuestsOn(f.A), len(f.Policies))
		assert.False(t, f.A.Node().Deps().Placement().Mark.Drained())
	})
}

func TestAStopDuringAnEvacuationIsDeliberate(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		f.SubmitOn(f.Hosts[2], api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"})
		for len(f.GuestsOn(f.A)) > 1 {
			time.Sleep(time.Second)
		}
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "deaf", Force: true})
		time.Sleep(5 * time.Minute)
		assert.Len(t, f.Places(), len(f.Policies))
	})
}

func TestAHostMigratesItsGuestsAtShutdownAndTakesThemBack(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		assert.Contains(t, f.SubmitOnLast(api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Shutdown: true}).Error, "is not shutting down")
		f.Hosts[2].GoingDown.Store(true)
		f.Calls("")
		require.Empty(t, f.ShutDownHost(f.A).Error)
		assert.Len(t, f.GuestsOn(f.Hosts[1]), len(f.Policies))
		f.Recover("kvm-a")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, 3, len(f.GuestsOn(f.A)), "all but one of each keep-apart group: %v", f.Places())
		assert.Empty(t, haStatus(f).Hosts[0].Returning)

		f.Hosts[1].GoingDown.Store(true)
		began := time.Now()
		assert.Contains(t, f.ShutDownHost(f.A).Error, "it is shutting down")
		assert.Less(t, time.Since(began), 5*time.Second)
	})
}

func TestAShutdownEndsItsMigrationsAtTheDeadline(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Step = func(fakevirt.Step) error {
			time.Sleep(30 * time.Second)
			return nil
		}
		f.A.GoingDown.Store(true)
		c := f.Submit("kvm-a", api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Shutdown: true, Parallel: 1})
		assert.Contains(t, c.Error, "its migration had not begun")
		assert.Less(t, c.Finished.Sub(c.Created), 10*time.Minute)
	})
}

func TestAHungGuestIsRestartedWithinItsLimit(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindHAEnable, api.HAArgs{Guest: "db", MaxRestarts: new(2), Hosts: &[]string{"kvm-a"}})
		hangs, written := f.A.Node().Hangs(f.A.Probes()), int64(0)
		hangs.Load = func(context.Context) (map[string]api.LoadCounters, error) {
			return map[string]api.LoadCounters{cluster.UUID(3): {Disk: &api.Traffic{Out: written}}}, nil
		}
		restartsWithin := func(d time.Duration, each func()) int {
			f.Calls("")
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
				each()
				hangs.Pass(ctx)
			}
			guests, _ := f.Calls("started")
			return len(guests)
		}
		report := func(m rpc.Mishap) {
			g, err := f.A.Node().Deps().Local().Running("db")
			require.NoError(t, err)
			m.Guest, m.UUID, m.ID = g.Name, g.UUID, g.ID
			f.A.Node().Mishaps.Add(m)
		}

		report(rpc.Mishap{Dumping: true})
		assert.Zero(t, restartsWithin(4*time.Minute, func() { written++ }), "it is writing its crash dump")
		report(rpc.Mishap{Rebooted: true})
		assert.Zero(t, restartsWithin(3*time.Minute, func() {}), "it has rebooted by itself")
		report(rpc.Mishap{Dumping: true})
		assert.Equal(t, 1, restartsWithin(3*time.Minute, func() {}), "it hangs after its crash dump")

		require.NoError(t, f.A.Virt.Panic(ctx, "db"))
		assert.Equal(t, 1, restartsWithin(time.Minute, func() {}))
		assert.Equal(t, "P6 panic", cluster.HostFile(f.A, "/state/screenshots/db.ppm"))

		report(rpc.Mishap{Watchdog: "reset"})
		assert.Zero(t, restartsWithin(time.Minute, func() {}))
		assert.Contains(t, f.Problems(), "it has failed after 2 restarts")
	})
}
