package hosts

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestOverviewOfAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "only")
	o := r.B.Node().Overview()
	describe := func() api.GuestResources {
		all, err := o.Resources(ctx, "only")
		require.NoError(t, err)
		require.Len(t, all, 1)
		return all[0]
	}
	drives := []api.GuestDrive{{Target: "vda", Device: "disk", Source: "vg_san/only", Format: "raw", Size: rig.Size, Allocated: rig.Size}}
	drives[0].Disk = api.DiskIdentity{ID: r.LookUp("vg_san/only").ID.LV, Owner: describe().UUID, Label: "vg_san/only"}
	assert.Equal(t, drives, describe().Drives)
	assert.EqualValues(t, 48<<20, describe().Memory)
	assert.EqualValues(t, 48<<20, o.Capacity(ctx)[0].Assigned)
	require.NoError(t, r.A.Virt.Destroy(ctx, "only"))
	assert.Equal(t, drives, describe().Drives)

	assert.Contains(t, o.Load(ctx)[0].Guests, "kvm-a")

	r.A.Release.Set(cluster.RefusedRelease)
	assert.Contains(t, o.Load(ctx)[0].Problem, "upgrade virtlvm on kvm-a")
	assert.Contains(t, o.Commands(ctx, 10, true)[1].Problem, "upgrade virtlvm on kvm-a")
	assert.Equal(t, api.Unknown, o.Capacity(ctx)[0].Takeover)
	_, err := o.Command(ctx, "kvm-a", 1, false)
	require.ErrorContains(t, err, "upgrade virtlvm on kvm-a")

	r.A.StopDaemon()
	assert.NotEmpty(t, o.Backups(ctx, "", "", "operator uid 0")[0].Problem)
}

func TestOverviewListsACommandOnceAndCancelsIt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "vm1")
	o := r.Third.Node().Overview()
	require.Contains(t, r.Do(r.B, api.KindGuestStop, api.StopArgs{Guest: "vm1"}), "stopped on kvm-a")
	counts := map[string]int{}
	for _, h := range o.Commands(ctx, 10, true) {
		counts[h.Host] = len(h.Commands)
	}
	assert.Equal(t, map[string]int{"kvm-a": 1, "kvm-b": 0, "kvm-c": 0}, counts)

	r.StartVM1()
	open := holdMigrations(r)
	drain, err := r.On[r.A].Request(ctx, api.CommandRequest{Kind: api.KindHostDrain, Args: []byte(`{"host":"kvm-a"}`)}, "operator uid 0")
	require.NoError(t, err)
	awaitPhase(r, drain.ID, "vm1")
	_, err = o.Cancel(ctx, "kvm-a", drain.ID, api.CancelRequest{}, "operator uid 5")
	require.NoError(t, err)
	open()
	assert.Contains(t, r.Await(r.A, drain.ID).Cancelled, "uid 5 on kvm-c")

	for host, reason := range map[string]string{"kvm-a": "has no command 9999", "kvm-x": "not a live host"} {
		_, err = o.Command(ctx, host, 9999, false)
		require.ErrorContains(t, err, reason)
	}
}

func TestOverviewFindsTheBackupsOfADeletedGuest(t *testing.T) {
	suite.Ordinary(t)
	r, dir := rig.NewHostingRig(t), t.TempDir()
	r.Images = &rig.RealImages{Rig: r.Rig}
	r.On[r.A].End()
	r.StartManager(r.A)
	r.RunOnce(r.A)
	for range 2 {
		require.Contains(t, r.Do(r.A, api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: dir}), "created")
	}
	require.NotRegexp(t, "^(failed|refused)", r.Do(r.A, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"}))
	count := func(uuid, other string) map[string]int {
		found := map[string]int{}
		for _, d := range r.B.Node().Overview().Backups(ctx, uuid, other, "operator uid 0") {
			assert.Empty(t, d.Problem)
			found[d.Host] += len(d.Backups)
		}
		return found
	}
	assert.Equal(t, map[string]int{"kvm-a": 2}, count(cluster.UUID(1), ""))
	assert.Equal(t, map[string]int{"kvm-a": 1}, count("", ""), "only the latest")
	assert.Equal(t, map[string]int{"kvm-a": 0, "kvm-b": 2}, count(cluster.UUID(1), dir))
	assert.Equal(t, map[string]int{"kvm-a": 0}, count(cluster.UUID(2), ""))
	require.NoError(t, os.RemoveAll(dir))
	assert.Empty(t, count("", ""))
}
