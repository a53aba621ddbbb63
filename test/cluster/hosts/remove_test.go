package hosts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func listedHosts(t *testing.T, h *cluster.Host) (names []string) {
	t.Helper()
	hosts, err := h.Locks().HostList(ctx)
	require.NoError(t, err)
	for _, row := range hosts {
		names = append(names, row.Name)
	}
	return names
}

func TestHostRemove(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.B = f.Hosts[1]
		c, args := f.Hosts[2], api.HostRemoveArgs{Host: "kvm-c"}
		record := "vg_san/" + model.RecordLV(cluster.UUID(5))
		f.Must(api.KindHAEnable, api.HAArgs{Guest: "db", Hosts: &[]string{"kvm-a", "kvm-b", "kvm-c"}})
		f.Must(api.KindHAEnable, api.HAArgs{Guest: "web1", Hosts: &[]string{"kvm-c"}})
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, args).Error, "is live")
		assert.Contains(t, f.Submit("kvm-c", api.KindHostRemove, args).Error, "it is this host")
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-x"}).Error, "in no lockspace")

		f.Fail("kvm-c")
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "web2", Force: true})
		f.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web2", KeepVolumes: true})
		require.Contains(t, f.Tags(record), model.TagDeleted+"kvm-c")
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, args).Error, "only allowed host of guest web1")
		assert.Contains(t, listedHosts(t, f.A), "kvm-c")

		f.Must(api.KindHAEnable, api.HAArgs{Guest: "web1", Hosts: &[]string{"kvm-a", "kvm-c"}})
		removal := f.Submit("kvm-b", api.KindHostRemove, args)
		require.Empty(t, removal.Error)
		assert.Contains(t, removal.Outcome, "guest web1 may run only on kvm-a")
		assert.False(t, f.Exists(record))
		for _, h := range f.Up() {
			assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, h))
			_, forgotten := f.Forgotten.Load(h.Name + " kvm-c")
			assert.True(t, forgotten)
		}
		db, _ := f.A.Node().Registry.Lookup("db")
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, db.Policy().Hosts)
		assert.Equal(t, 5, db.Policy().Priority)
		assert.Empty(t, f.Submit("kvm-a", api.KindHostRemove, args).Error, "it can be repeated")
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})
		assert.NotContains(t, f.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "db"}), "kvm-c")
		assert.False(t, f.Exists("vg_san/"+model.RecordLV(cluster.UUID(3))))

		// It still defines the deleted guest, whose volume another guest may now use.
		f.Recover("kvm-c")
		assert.Contains(t, listedHosts(t, f.A), "kvm-c")
		require.ErrorContains(t, c.Virt.Start(ctx, "web2"), "was removed from the cluster")
		assert.Contains(t, rig.ProblemsOf(c), "run 'virtlvm setup'")
		f.Readmit("kvm-c")
		f.Must(api.KindGuestMigrate, api.MigrateArgs{Guest: "dc1", To: "kvm-c"})
		assert.NotContains(t, rig.ProblemsOf(c), "removed")
	})
}

func TestHostRemoveCoversOneGeneration(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Fail("kvm-c")
		f.Must(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-c"})
		f.Recover("kvm-c")
		f.Fail("kvm-c")
		time.Sleep(time.Minute)
		assert.Contains(t, listedHosts(t, f.A), "kvm-c")
	})
}

func TestHostRemoveRefusesAHostWithoutStorage(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	for _, vg := range []string{"vg_san", "vg_two"} {
		require.NoError(t, r.B.LVM.LockStop(vg))
	}
	r.A.Engine().Survey(ctx)
	_, err := r.Ask(r.A, api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"})
	require.ErrorContains(t, err, "still responds")
}

func TestHostRemoveChecksANewVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddDeadHost()
	args := api.HostRemoveArgs{Host: "kvm-x"}
	require.NoError(t, r.Cluster.SAN.AddVG(san.VGSpec{Name: "vg_new"}))
	for _, tool := range []string{"vgs", san.ToolRead} {
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: tool})
	}
	_, err := r.Ask(r.A, api.KindHostRemove, args)
	require.ErrorContains(t, err, "cannot be determined")

	require.NoError(t, r.Cluster.SAN.ClearFaults())
	_, err = r.Ask(r.A, api.KindHostRemove, args)
	require.ErrorContains(t, err, "lockspace of vg_new is live")

	x, err := r.Cluster.SAN.Host("kvm-x")
	require.NoError(t, err)
	require.NoError(t, x.LockStop("vg_new"))
	r.SucceedsOn(r.A, api.KindHostRemove, args)
	assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, r.A))
}

func TestHostRemoveCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.A.Engine().Survey(ctx)
		r.AddDeadHost()
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-x"}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, r.A))
	})
}
