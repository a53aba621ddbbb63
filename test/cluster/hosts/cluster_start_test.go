package hosts

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func runningGuests(f *rig.Fleet) []string { return slices.Sorted(maps.Keys(f.Places())) }

func TestAnyStartTakesAGuestOffTheShutdownList(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		shutdown := api.ShutdownArgs{Timeout: 20, Force: true}
		f.Add("retired", 8)
		f.Add("plain", 9)
		f.Must(api.KindClusterShutdown, shutdown)

		require.NoError(t, f.A.Virt.Start(ctx, "retired"))
		require.NoError(t, f.Hosts[1].Virt.Start(ctx, "web1"))
		f.Must(api.KindGuestStart, api.StartArgs{Guest: "web2"})
		f.Must(api.KindGuestStart, api.StartArgs{Guest: "db"})
		for _, guest := range []string{"retired", "web1", "web2"} {
			f.Must(api.KindGuestStop, api.StopArgs{Guest: guest, Force: true})
		}
		f.A.QEMUs.FailNext.Store(true) // a start that fails does not count
		require.Error(t, f.A.Virt.Start(ctx, "dc1"))
		f.Must(api.KindClusterShutdown, shutdown) // which adds db again

		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "since the shutdown: retired, web1, web2")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"db", "dc1", "dc2", "plain"}, runningGuests(f))
	})
}

// A guest that ignores the shutdown is migrated, and then powered off by hand.
func TestAMigrationIsNoStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		require.NotEmpty(t, f.SubmitOnLast(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20}).Error)
		f.Must(api.KindGuestMigrate, api.MigrateArgs{Guest: "deaf", To: "kvm-b"})
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "deaf", Force: true})
		f.Must(api.KindClusterStart, api.ClusterStartArgs{})
		assert.Contains(t, f.Places(), "deaf")
	})
}

func TestClusterStartKeepsTryingForHAGuests(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindClusterShutdown, api.ShutdownArgs{})
		for _, h := range f.Hosts {
			h.QEMUs.Broken.Store("db", true)
			h.QEMUs.Broken.Store("dc2", true)
		}
		assert.Contains(t, f.SubmitOnLast(api.KindClusterStart, api.ClusterStartArgs{}).Error, "keeps trying to start dc2, db")
		time.Sleep(10 * time.Minute)
		assert.Contains(t, f.Problems(), "cannot restart guest db")

		f.Must(api.KindGuestStop, api.StopArgs{Guest: "dc2"})
		for _, h := range f.Hosts {
			h.QEMUs.Broken.Clear()
		}
		time.Sleep(5 * time.Minute)
		assert.Equal(t, []string{"db", "dc1", "web1", "web2"}, runningGuests(f))
		assert.NotContains(t, f.Problems(), "cannot restart")
		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "stopped meanwhile: dc2")
		assert.NotContains(t, f.Places(), "dc2")
	})
}

// beginClusterStart returns during the delay after the highest priority.
func beginClusterStart(f *rig.Fleet, h *cluster.Host) api.Command {
	f.Must(api.KindClusterShutdown, api.ShutdownArgs{})
	f.Calls("")
	c := (&rig.Manager{Manager: h.Node().Commands()}).Ask(f.T, api.KindClusterStart, struct{}{})
	for len(f.Places()) < 2 {
		time.Sleep(time.Second)
	}
	require.Equal(f.T, []string{"dc1", "dc2"}, runningGuests(f))
	return c
}

func TestClusterStartSurvivesItsHost(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		beginClusterStart(f, f.Hosts[2])
		f.Cut(f.Hosts[2])
		f.AwaitRunning(5)
		_, times := f.Calls("started")
		assert.False(t, times["web1"].Before(times["db"]))
	})
}

func TestCancelledClusterStartLeavesTheRestOff(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		commands := f.Hosts[2].Node().Commands()
		c := beginClusterStart(f, f.Hosts[2])
		_, err := commands.Cancel(ctx, c.ID, api.CancelRequest{}, "operator uid 0")
		require.NoError(t, err)
		commands.AwaitEnd(ctx, c.ID)
		f.Cut(f.Hosts[2])
		time.Sleep(10 * time.Minute)
		assert.Equal(t, []string{"dc1", "dc2"}, runningGuests(f))

		f.Must(api.KindClusterStart, api.ClusterStartArgs{})
		assert.Len(t, f.Places(), 5)
	})
}
