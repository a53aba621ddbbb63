package cluster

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
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/suite"
)

func TestColdStart(t *testing.T) {
	suite.Sweep(t)
	for name, tt := range map[string]struct {
		back []int
		want []int
	}{"all hosts": {[]int{2, 0, 1}, []int{1, 2, 2}}, "without their host": {[]int{1, 2}, []int{2, 3}}, "one host": {[]int{1}, []int{5}}} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				f.cut(f.hosts...)
				f.calls("")
				time.Sleep(time.Hour)
				for _, i := range tt.back {
					f.powerOn(f.hosts[i])
					time.Sleep(7 * time.Second)
				}
				f.awaitRunning(5)
				f.requireBootOrder()
				assert.Equal(t, tt.want, f.counts())
				if time.Sleep(15 * time.Second); len(tt.back) > 1 {
					f.requireApart()
				} else {
					assert.Contains(t, f.problems(), "keep-apart group dc is violated: dc1 and dc2 run on kvm-b")
				}
			})
		})
	}
}

func TestRestartPrefersTogetherToDown(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.hosts[2].unguarded.Store(true)
		f.cut(f.a)
		f.calls("")
		f.awaitRunning(5)
		assert.Equal(t, []int{5}, f.counts())
	})
}

func TestKeepApart(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.setMemory(f.hosts[1], 4096)
		f.must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
		f.requireApart()
		time.Sleep(15 * time.Second)
		assert.NotContains(t, f.problems(), "keep-apart")
		f.must(api.KindGuestStop, api.StopArgs{Guest: "dc2"})
		assert.Regexp(t, "started on kvm-c.*but it has dc1 of keep-apart group dc", f.must(api.KindGuestStart, api.StartArgs{Guest: "dc2"}))
		assert.Contains(t, f.must(api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"}), "kept apart from their groups: dc2, web2")
		time.Sleep(5 * time.Second)
		assert.Contains(t, f.must(api.KindHAEnable, api.HAArgs{Guest: "db", Apart: new("dc")}), "it shares kvm-a with dc1")
		assert.Contains(t, f.submit(api.KindHAEnable, api.HAArgs{Guest: "db", Apart: new("a,b")}).Error, "invalid keep-apart group")
		assert.Contains(t, f.submit(api.KindHAEnable, api.HAArgs{Guest: "db", Delay: new(int64(-1))}).Error, "invalid delay")
	})
}

func TestClusterBalance(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.calls("")
		f.must(api.KindClusterBalance, api.BalanceArgs{})
		moved, _ := f.calls("migrate")
		assert.Len(t, moved, 3)
		assert.Equal(t, []int{1, 2, 2}, f.counts())
		f.requireApart()
		assert.Equal(t, "no migration would improve the balance", f.must(api.KindClusterBalance, api.BalanceArgs{}))
	})
}

// oldQEMU lacks every machine type.
type oldQEMU struct{ deps.Virt }

func (oldQEMU) Provides(_ context.Context, v platform.Virtual) error {
	return errors.New("the machine '" + v.Machine + "' is not supported")
}

func TestPlacementByHardware(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.must(api.KindClusterBalance, api.BalanceArgs{})
		assert.Equal(t, []int{2, 3}, f.counts())
		f.must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
		assert.Equal(t, "kvm-c", f.places()["db"])
		assert.Regexp(t, "^no migration.*cannot move: .*not supported.*group dc is violated", f.must(api.KindClusterBalance, api.BalanceArgs{}))
		f.must(api.KindGuestStop, api.StopArgs{Guest: "db"})
		assert.Contains(t, f.submit(api.KindGuestStart, api.StartArgs{Guest: "db", On: "kvm-b"}).Error, "the machine 'pc' is not supported")

		f.must(api.KindHAEnable, api.HAArgs{Guest: "db", Hosts: &[]string{"kvm-a", "kvm-c"}})
		d := f.deps(f.a.Daemon(), f.kill)
		ties := d.Placement().Ties(ctx, d.Peers, sortedKeys(f.c.Hosts), func(uuid string) placement.Rules { return d.Rules(uuid, d.Members(ctx)) })
		assert.Contains(t, ties.Model, "Nehalem")
		require.Len(t, ties.Warnings, 4)
		assert.Equal(t, "dc1 cannot run on kvm-b (the machine 'pc' is not supported)", ties.Warnings[0])
	}, func(h *Host, d *deps.Deps) {
		if h.Name == "kvm-b" {
			d.Virt = oldQEMU{d.Virt}
		}
	})
}

func TestClusterShutdownAndStart(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.must(api.KindClusterBalance, api.BalanceArgs{})
		f.add("deaf", 8)
		f.add("off", 9)
		f.must(api.KindGuestStop, api.StopArgs{Guest: "off"})
		f.calls("")
		assert.Regexp(t, `^these guests may still be running: deaf \(`, f.submit(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20}).Error)
		stopped, _ := f.calls("stopped")
		assert.Regexp(t, `^\[web. web. db dc. dc.\]$`, fmt.Sprint(stopped))
		assert.Contains(t, f.must(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 20, Force: true}), "powered off by force: deaf")

		f.cut(f.hosts...)
		f.powerOn(f.hosts[1])
		f.powerOn(f.hosts[2])
		time.Sleep(5 * time.Minute)
		require.Empty(t, f.places())
		assert.Contains(t, f.submit(api.KindClusterStart, api.ClusterStartArgs{}).Error, "deaf (it is not registered, and its host kvm-a is down")
		f.requireBootOrder()
		f.requireApart()
		f.Recover("kvm-a")
		require.NoError(t, f.a.Virt.Rename(ctx, "deaf", "renamed"))
		assert.Equal(t, "the guests are running again; started renamed", f.must(api.KindClusterStart, api.ClusterStartArgs{}))
		assert.Contains(t, f.must(api.KindClusterStart, api.ClusterStartArgs{}), "no guest is waiting")
		assert.False(t, f.exists("vg_san/"+model.RecordLV(model.ClusterRecord)))
	})
}

// A restart that no host can carry out would otherwise happen after the shutdown.
func TestClusterShutdownCancelsRestarts(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.hosts[1].unguarded.Store(true)
		f.hosts[2].unguarded.Store(true)
		f.Fail("kvm-a")
		f.must(api.KindClusterShutdown, api.ShutdownArgs{})
		f.Recover("kvm-a")
		time.Sleep(5 * time.Minute)
		require.Empty(t, f.places())
		f.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "db"})
		assert.Contains(t, f.must(api.KindClusterStart, api.ClusterStartArgs{}), "no longer defined: db")
		assert.Len(t, f.places(), 4)
	})
}

func TestClusterShutdownSurvivesItsDaemon(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		before, h := f.places(), f.hosts[2]
		for _, kind := range []string{api.KindClusterShutdown, api.KindClusterStart} {
			c := (&manager{Manager: h.Node().Commands()}).ask(t, kind, struct{}{})
			for range 3 {
				time.Sleep(700 * time.Millisecond)
				f.stop[h]()
				h.StopDaemon()
				f.launch(h)
			}
			h.Node().Commands().AwaitEnd(ctx, c.ID)
			c, err := h.Node().Commands().View(ctx, c.ID, false)
			require.NoError(t, err)
			require.Empty(t, c.Error, kind)
		}
		assert.Len(t, f.places(), len(before))
		assert.Equal(t, before["db"], f.places()["db"])
	})
}
