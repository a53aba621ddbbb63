package hosts

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestColdStart(t *testing.T) {
	suite.Sweep(t)
	for name, tt := range map[string]struct {
		back []int
		want []int
	}{"all hosts": {[]int{2, 0, 1}, []int{1, 2, 2}}, "without their host": {[]int{1, 2}, []int{2, 3}}, "one host": {[]int{1}, []int{5}}} {
		t.Run(name, func(t *testing.T) {
			rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
				f.Cut(f.Hosts...)
				f.Calls("")
				time.Sleep(time.Hour)
				for _, i := range tt.back {
					f.PowerOn(f.Hosts[i])
					time.Sleep(7 * time.Second)
				}
				f.AwaitRunning(5)
				f.RequireBootOrder()
				assert.Equal(t, tt.want, f.Counts())
				if time.Sleep(15 * time.Second); len(tt.back) > 1 {
					f.RequireApart()
				} else {
					assert.Contains(t, f.Problems(), "keep-apart group dc is violated: dc1 and dc2 run on kvm-b")
				}
			})
		})
	}
}

func TestRestartPrefersTogetherToDown(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Hosts[2].Unguarded.Store(true)
		f.Cut(f.A)
		f.Calls("")
		f.AwaitRunning(5)
		assert.Equal(t, []int{5}, f.Counts())
	})
}

func TestKeepApart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.SetMemory(f.Hosts[1], 4096)
		f.Must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
		f.RequireApart()
		time.Sleep(15 * time.Second)
		assert.NotContains(t, f.Problems(), "keep-apart")
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "dc2"})
		assert.Regexp(t, "started on kvm-c.*but it has dc1 of keep-apart group dc", f.Must(api.KindGuestStart, api.StartArgs{Guest: "dc2"}))
		assert.Contains(t, f.Must(api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"}), "kept apart from their groups: dc2, web2")
		time.Sleep(5 * time.Second)
		assert.Contains(t, f.Must(api.KindHAEnable, api.HAArgs{Guest: "db", Apart: new("dc")}), "it shares kvm-a with dc1")
		assert.Contains(t, f.SubmitOnLast(api.KindHAEnable, api.HAArgs{Guest: "db", Apart: new("a,b")}).Error, "invalid keep-apart group")
		assert.Contains(t, f.SubmitOnLast(api.KindHAEnable, api.HAArgs{Guest: "db", Delay: new(int64(-1))}).Error, "invalid delay")
	})
}

func TestClusterBalance(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Calls("")
		f.Must(api.KindClusterBalance, api.BalanceArgs{})
		moved, _ := f.Calls("migrate")
		assert.Len(t, moved, 3)
		assert.Equal(t, []int{1, 2, 2}, f.Counts())
		f.RequireApart()
		assert.Equal(t, "no migration would improve the balance", f.Must(api.KindClusterBalance, api.BalanceArgs{}))
	})
}

// oldQEMU lacks every machine type.
type oldQEMU struct{ deps.Virt }

func (oldQEMU) Provides(_ context.Context, v platform.Virtual) error {
	return errors.New("the machine '" + v.Machine + "' is not supported")
}

func TestPlacementByHardware(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindClusterBalance, api.BalanceArgs{})
		assert.Equal(t, []int{2, 3}, f.Counts())
		f.Must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
		assert.Equal(t, "kvm-c", f.Places()["db"])
		assert.Regexp(t, "^no migration.*cannot move: .*not supported.*group dc is violated", f.Must(api.KindClusterBalance, api.BalanceArgs{}))
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db"})
		assert.Contains(t, f.SubmitOnLast(api.KindGuestStart, api.StartArgs{Guest: "db", On: "kvm-b"}).Error, "the machine 'pc' is not supported")

		f.Must(api.KindHAEnable, api.HAArgs{Guest: "db", Hosts: &[]string{"kvm-a", "kvm-c"}})
		d := f.Deps(f.A.Daemon(), f.Kill)
		ties := d.Placement().Ties(ctx, d.Peers, cluster.SortedKeys(f.Cluster.Hosts),
			func(uuid string) placement.Rules {
				return guestcheck.Rules(d.Registry, uuid, guestcheck.Members(ctx, d.Registry))
			})
		assert.Contains(t, ties.Model, "Nehalem")
		require.Len(t, ties.Warnings, 4)
		assert.Equal(t, "dc1 cannot run on kvm-b (the machine 'pc' is not supported)", ties.Warnings[0])
	}, func(h *cluster.Host, d *deps.Deps) {
		if h.Name == "kvm-b" {
			d.Virt = oldQEMU{d.Virt}
		}
	})
}

func TestClusterShutdownAndStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindClusterBalance, api.BalanceArgs{})
		f.Add("deaf", 8)
		f.Add("off", 9)
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "off"})
		f.Calls("")
		assert.Regexp(t, `^these guests may still be running: deaf \(`,
			f.SubmitOnLast(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20}).Error)
		stopped, _ := f.Calls("stopped")
		assert.Regexp(t, `^\[web. web. db dc. dc.\]$`, fmt.Sprint(stopped))
		assert.Contains(t, f.Must(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20, Force: true}), "powered off by force: deaf")

		f.Cut(f.Hosts...)
		f.PowerOn(f.Hosts[1])
		f.PowerOn(f.Hosts[2])
		time.Sleep(5 * time.Minute)
		require.Empty(t, f.Places())
		assert.Contains(t, f.SubmitOnLast(api.KindClusterStart, api.ClusterStartArgs{}).Error,
			"deaf (it is not registered, and its host kvm-a is down")
		f.RequireBootOrder()
		f.RequireApart()
		f.Recover("kvm-a")
		require.NoError(t, f.A.Virt.Rename(ctx, "deaf", "renamed"))
		assert.Equal(t, "the guests are running again; started renamed", f.Must(api.KindClusterStart, api.ClusterStartArgs{}))
		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "no guest is waiting")
		assert.False(t, f.Exists("vg_san/"+model.RecordLV(model.ClusterRecord)))
	})
}

func TestClusterStartTellsNamesakesApart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Add("twin", 8)
		f.AddVolume("vg_san", "other", 4<<20)
		_, err := f.Hosts[1].Virt.Define(ctx, cluster.OnBridge(cluster.XML("twin", cluster.UUID(9), cluster.Disk{Path: "other"})))
		require.NoError(t, err)
		require.NoError(t, f.Hosts[1].Virt.Start(ctx, "twin"))
		f.Must(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20, Force: true})

		require.NoError(t, f.A.Virt.Start(ctx, "twin"))
		assert.Contains(t, f.SubmitOnLast(api.KindClusterStart, api.ClusterStartArgs{}).Error, "not started: twin "+cluster.UUID(9))

		require.NoError(t, f.A.Virt.Shutdown(ctx, "twin"))
		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "started twin")
		assert.Equal(t, "ex", f.State(f.Hosts[1], "vg_san/other"))
	})
}

// A restart that no host can carry out would otherwise happen after the shutdown.
func TestClusterShutdownCancelsRestarts(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Hosts[1].Unguarded.Store(true)
		f.Hosts[2].Unguarded.Store(true)
		f.Fail("kvm-a")
		f.Must(api.KindClusterShutdown, api.ShutdownArgs{})
		f.Recover("kvm-a")
		time.Sleep(5 * time.Minute)
		require.Empty(t, f.Places())
		f.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "db"})
		assert.Contains(t, f.Must(api.KindClusterStart, api.ClusterStartArgs{}), "no longer defined: db")
		assert.Len(t, f.Places(), 4)
	})
}

func TestClusterShutdownSurvivesItsDaemon(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		before, h := f.Places(), f.Hosts[2]
		for _, kind := range []string{api.KindClusterShutdown, api.KindClusterStart} {
			c := (&rig.Manager{Manager: h.Node().Commands()}).Ask(t, kind, struct{}{})
			for range 3 {
				time.Sleep(700 * time.Millisecond)
				f.StopLoops[h]()
				h.StopDaemon()
				f.Launch(h)
			}
			h.Node().Commands().AwaitEnd(ctx, c.ID)
			c, err := h.Node().Commands().View(ctx, c.ID, false)
			require.NoError(t, err)
			require.Empty(t, c.Error, kind)
		}
		assert.Len(t, f.Places(), len(before))
		assert.Equal(t, before["db"], f.Places()["db"])
	})
}
