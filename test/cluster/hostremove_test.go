package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func listedHosts(t *testing.T, h *Host) (names []string) {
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
	withFleet(t, func(t *testing.T, f *fleet) {
		f.b = f.hosts[1]
		c, args := f.hosts[2], api.HostRemoveArgs{Host: "kvm-c"}
		record := "vg_san/" + model.RecordLV(UUID(5))
		f.must(api.KindHAEnable, api.HAArgs{Guest: "db", Hosts: &[]string{"kvm-a", "kvm-b", "kvm-c"}})
		f.must(api.KindHAEnable, api.HAArgs{Guest: "web1", Hosts: &[]string{"kvm-c"}})
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, args).Error, "is live")
		assert.Contains(t, f.Submit("kvm-c", api.KindHostRemove, args).Error, "it is this host")
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-x"}).Error, "in no lockspace")

		f.Fail("kvm-c")
		f.must(api.KindGuestStop, api.StopArgs{Guest: "web2", Force: true})
		f.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web2", KeepVolumes: true})
		require.Contains(t, f.tags(record), model.TagDeleted+"kvm-c")
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, args).Error, "only allowed host of guest web1")
		assert.Contains(t, listedHosts(t, f.a), "kvm-c")

		f.must(api.KindHAEnable, api.HAArgs{Guest: "web1", Hosts: &[]string{"kvm-a", "kvm-c"}})
		removal := f.Submit("kvm-b", api.KindHostRemove, args)
		require.Empty(t, removal.Error)
		assert.Contains(t, removal.Outcome, "guest web1 may run only on kvm-a")
		assert.False(t, f.exists(record))
		for _, h := range f.up() {
			assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, h))
			_, forgotten := f.forgotten.Load(h.Name + " kvm-c")
			assert.True(t, forgotten)
		}
		db, _ := f.a.Node().Registry.Lookup("db")
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, db.Policy().Hosts)
		assert.Equal(t, 5, db.Policy().Priority)
		assert.Empty(t, f.Submit("kvm-a", api.KindHostRemove, args).Error, "it can be repeated")
		f.must(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})
		assert.NotContains(t, f.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "db"}), "kvm-c")
		assert.False(t, f.exists("vg_san/"+model.RecordLV(UUID(3))))

		// It still defines the deleted guest, whose volume another guest may now use.
		f.Recover("kvm-c")
		assert.Contains(t, listedHosts(t, f.a), "kvm-c")
		require.ErrorContains(t, c.Virt.Start(ctx, "web2"), "was removed from the cluster")
		assert.Contains(t, problemsOf(c), "run 'virtlvm setup'")
		f.Readmit("kvm-c")
		f.must(api.KindGuestMigrate, api.MigrateArgs{Guest: "dc1", To: "kvm-c"})
		assert.NotContains(t, problemsOf(c), "removed")
	})
}

func TestHostRemoveCoversOneGeneration(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.Fail("kvm-c")
		f.must(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-c"})
		f.Recover("kvm-c")
		f.Fail("kvm-c")
		time.Sleep(time.Minute)
		assert.Contains(t, listedHosts(t, f.a), "kvm-c")
	})
}

func TestHostRemoveRefusesAHostWithoutStorage(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	for _, vg := range []string{"vg_san", "vg_two"} {
		require.NoError(t, r.b.LVM.LockStop(vg))
	}
	r.a.Engine().Survey(ctx)
	_, err := r.ask(r.a, api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"})
	require.ErrorContains(t, err, "still responds")
}

func TestHostRemoveChecksANewVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.addDeadHost()
	args := api.HostRemoveArgs{Host: "kvm-x"}
	require.NoError(t, r.c.SAN.AddVG(san.VGSpec{Name: "vg_new"}))
	_, err := r.c.SAN.AddFault(san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: "vgs"})
	require.NoError(t, err)
	_, err = r.ask(r.a, api.KindHostRemove, args)
	require.ErrorContains(t, err, "cannot be determined")

	require.NoError(t, r.c.SAN.ClearFaults())
	_, err = r.ask(r.a, api.KindHostRemove, args)
	require.ErrorContains(t, err, "lockspace of vg_new is live")

	x, err := r.c.SAN.Host("kvm-x")
	require.NoError(t, err)
	require.NoError(t, x.LockStop("vg_new"))
	r.succeedsOn(r.a, api.KindHostRemove, args)
	assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, r.a))
}

func TestHostRemoveCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		r.a.Engine().Survey(ctx)
		r.addDeadHost()
	}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-x"}).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, listedHosts(t, r.a))
	})
}
