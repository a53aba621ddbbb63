package guest

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func lookupOn(r *rig.Rig, h *cluster.Host) lookup.Lookup {
	return r.Deps(h.Daemon(), &rig.Killer{}).Lookup()
}

// secondDiskOnA gives vm1 the disk vg_san/data on host a only.
func secondDiskOnA(r *rig.Rig) {
	r.AddVolume("vg_san", "data", rig.Size)
	r.DefineOn(r.A, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"}))
}

func currentHosts(r *rig.Rig) (hosts []string) {
	r.T.Helper()
	for _, h := range []*cluster.Host{r.A, r.B} {
		g, err := lookupOn(r, h).Resolve(ctx, "vm1")
		require.NoError(r.T, err)
		hosts = append(hosts, g.Host)
	}
	return hosts
}

func TestStoppedGuestIsWhereItLastRan(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	secondDiskOnA(r)
	r.RunOnce(r.B)
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, currentHosts(r))
	r.RunOnce(r.A)
	r.DefineOn(r.B, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1", Extra: "<serial>newer</serial>"}))
	r.SucceedsOn(r.B, api.KindVolumeCopy, rig.CopyArgs) // host b is now the last holder of the lock
	assert.Equal(t, []string{"kvm-a", "kvm-a"}, currentHosts(r))

	// The storage overrides the runs.
	r.Tag("vg_san/data", "virtlvm.superseded")
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, currentHosts(r))
}

func TestGuestWithoutRecordedRuns(t *testing.T) {
	suite.Ordinary(t)
	const nvram = "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"
	r := rig.New(t)
	r.RunOnce(r.B)
	require.NoError(t, os.RemoveAll(r.B.Dir+"/state/runs"))
	r.PutFile(r.A, nvram, "older")
	r.PutFile(r.B, nvram, "newer")
	r.Edit(r.A, 64)
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, currentHosts(r), "the lease")
	secondDiskOnA(r)
	assert.Equal(t, []string{"kvm-a", "kvm-a"}, currentHosts(r), "the newest definition")
}

func TestDamagedRunIsNotTakenForNone(t *testing.T) {
	suite.Ordinary(t)
	const nvram = "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"
	for name, differ := range map[string]func(*rig.Rig){
		"disks": secondDiskOnA,
		"NVRAM": func(r *rig.Rig) {
			r.PutFile(r.A, nvram, "newer")
			r.PutFile(r.B, nvram, "older")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			certain := func(h *cluster.Host) error {
				g, err := lookupOn(r, h).Resolve(ctx, "vm1")
				require.NoError(t, err)
				return g.CheckCertain()
			}
			r.RunOnce(r.B)
			r.RunOnce(r.A)
			require.NoError(t, os.Truncate(r.A.Dir+"/state/runs/"+cluster.UUID(1)+".json", 5))
			require.NoError(t, certain(r.B), "the copies are equal")

			differ(r)
			assert.Equal(t, []string{"kvm-a", "kvm-a"}, currentHosts(r))
			for _, h := range r.Cluster.Hosts {
				require.ErrorContains(t, certain(h), "kvm-a cannot tell when it last ran there")
			}
			for kind, args := range map[string]any{
				api.KindGuestMigrate:  api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true},
				api.KindGuestMove:     rig.GuestMoveArgs,
				api.KindGuestRegister: rig.VM1Args,
			} {
				r.Rejects(kind, args, "kvm-a cannot tell when it last ran there")
			}

			r.Submitted(r.A, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
			assert.Equal(t, []string{"kvm-b", "kvm-b"}, currentHosts(r))
			require.NoError(t, certain(r.A))
		})
	}
}

func TestBackupHasTheDisksOfTheLastRun(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	secondDiskOnA(r)
	r.RunOnce(r.A)
	args := api.BackupCreateArgs{Guest: "vm1", Dir: r.MountedDir()}

	reason := r.Submitted(r.B, api.KindBackupCreate, args)
	assert.Contains(t, reason, "vdb was copied in full")
	assert.Contains(t, reason, "warning: kvm-b lacks disk vdb")
	_, err := r.Ask(r.B, api.KindBackupCreate, args)
	require.ErrorContains(t, err, "is not the one on kvm-a, where it last ran: kvm-b lacks disk vdb")

	r.A.StopDaemon()
	assert.Contains(t, r.Submitted(r.B, api.KindBackupCreate, args), "warning: kvm-a is unreachable")
	r.A.PowerCut()
	r.Expire()
	assert.Contains(t, r.Submitted(r.B, api.KindBackupCreate, args), "warning: kvm-a is down")
}

func TestUndeterminedGuestIsNotDestroyed(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.Mergeable(r)
	r.RunOnce(r.B)
	r.B.StopDaemon()
	for _, kind := range []string{api.KindSnapshotRevert, api.KindSnapshotDelete, api.KindSnapshotCreate} {
		_, err := r.SubmitAsCLI(r.A, kind, rig.SnapshotOfVM1("one"))
		require.ErrorContains(t, err, "cannot determine", kind)
		require.ErrorContains(t, err, "kvm-b", kind)
	}
}

func TestDifferingDefinitionsAreReportedAndResolved(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	survey := func(h *cluster.Host) []string {
		problems, err := lookupOn(r, h).Survey(ctx)
		require.NoError(t, err)
		return rig.ProblemTexts(problems)
	}
	r.DefineOn(r.B, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "/dev/mapper/vg_san-vm1"}))
	assert.Empty(t, survey(r.A), "another path of the same volume")
	r.DefineOn(r.B, bytes.Replace(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}), []byte(">48<"), []byte(">64<"), 1))
	secondDiskOnA(r)
	for _, h := range r.Cluster.Hosts {
		require.Len(t, survey(h), 1)
		assert.Contains(t, survey(h)[0], "kvm-b lacks disk vdb (vg_san/data, raw)")
	}
	g, err := lookupOn(r, r.B).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.ErrorContains(t, g.CheckCertain(), "virtlvm guest resolve vm1 --keep HOST")

	r.Submitted(r.B, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
	assert.Empty(t, survey(r.B))
	assert.Equal(t, r.Declared(r.A), r.Declared(r.B))
	assert.Contains(t, cluster.HostFile(r.B, rig.VM1Definition), ">64<", "the rest of the definition is the host's own")

	r.DefineOn(r.B, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "gone"}))
	_, err = r.SubmitAsCLI(r.A, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	require.ErrorContains(t, err, "missing or outdated")
}

func TestDiskChangesReachAllHosts(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			r := rig.New(t, "kvm-c")
			c := r.Cluster.Hosts["kvm-c"]
			if registered {
				r.Completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
			}
			r.AddVolume("vg_san", "data", rig.Size)
			assert.NotContains(t, r.Submitted(r.B, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}), "warning")
			for _, h := range r.Cluster.Hosts {
				assert.Equal(t, [][]string{{"vg_san/vm1"}, {"vg_san/data"}}, r.Declared(h), h.Name)
			}
			c.PowerCut()
			r.Expire()
			assert.Contains(t, r.Submitted(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}),
				"kvm-c was not updated (the host is down)")
			assert.Len(t, r.Declared(r.A), 1)
			assert.Len(t, r.Declared(r.B), 1)
		})
	}
}

func TestDiskChangeKeepsAnotherDiskAtItsTarget(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RunOnce(r.B)
	secondDiskOnA(r)
	r.AddVolume("vg_san", "more", rig.Size)
	assert.Contains(t, r.Submitted(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/more", Target: "vdb"}),
		"kvm-a was not updated (kvm-a: its disk vdb is vg_san/data")
	assert.Equal(t, []string{"vg_san/data"}, r.Declared(r.A)[1])
}

func TestNamesakesAndRenamedGuests(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RunOnce(r.A)
	domrename(r, r.A, "new")
	for _, h := range r.Cluster.Hosts {
		_, err := r.SubmitAsCLI(h, api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.ErrorContains(t, err, "is named new on kvm-a", h.Name)
	}
	r.AddVolume("vg_san", "other", rig.Size)
	r.DefineOn(r.A, cluster.XML("vm1", cluster.UUID(2), cluster.Disk{Path: "other"}))
	for _, h := range r.Cluster.Hosts {
		_, err := r.SubmitAsCLI(h, api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.ErrorContains(t, err, "different guests are named vm1", h.Name)
	}
	rig.WithSnapshot(r) // with --host
}

func TestCommandsKeepASavedGuestResumable(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	r.StartVM1()
	saveVM1(r, r.A)
	backup := api.BackupCreateArgs{Guest: "vm1", Dir: r.MountedDir()}
	for kind, args := range map[string]any{
		api.KindBackupCreate: backup, api.KindVolumeSnapshot: rig.SnapshotArgs, api.KindVolumeCopy: rig.CopyArgs,
		api.KindGuestMove:    rig.GuestMoveArgs,
		api.KindVolumeExport: api.ExportArgs{Volume: "vg_san/vm1", File: r.MountedDir() + "/vm1.raw"},
		api.KindGuestDetach:  api.DetachArgs{Guest: "vm1", Disk: "vda"}, api.KindGuestClone: rig.CloneArgs,
		api.KindSnapshotCreate: rig.SnapshotOfVM1("one"),
	} {
		_, err := r.Ask(r.B, kind, args)
		require.ErrorContains(t, err, "managed-save image on kvm-a", kind)
	}
	_, err := r.B.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
	require.ErrorContains(t, err, "managed-save image on kvm-a")
	v, err := r.SubmitAsCLI(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"})
	assert.Contains(t, fmt.Sprint(v, err), "managed-save image")
	r.DefineOn(r.A, cluster.XML("other", cluster.UUID(2)))
	r.Rejects(api.KindGuestAttach, api.AttachArgs{Guest: "other", Volume: "vg_san/vm1"}, "managed-save image")

	r.Submitted(r.B, api.KindBackupCreate, backup)
	r.Submitted(r.B, api.KindVolumeSnapshot, rig.SnapshotArgs)
	resumeVM1(r, r.A)
}

func TestGuestOnAnUnreachableHostIsNeitherHereNorStopped(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		r := rig.New(t)
		if registered {
			r.Completes(api.KindGuestRegister, rig.VM1Args)
			r.Sync()
		}
		r.AddVolume("vg_san", "data", rig.Size)
		r.StartOn(r.B)
		r.B.StopDaemon()
		for _, c := range []struct {
			kind string
			args any
		}{
			{api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a"}},
			{api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b"}},
			{api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-a"}},
			{api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}},
			{api.KindGuestReboot, api.StopArgs{Guest: "vm1"}},
			{api.KindGuestStop, api.StopArgs{Guest: "vm1"}},
			{api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Memory: 128 << 20}},
			{api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}},
			{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"}},
			{api.KindSnapshotCreate, rig.SnapshotOfVM1("one")},
			{api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: t.TempDir()}},
			{api.KindGuestDelete, rig.DeleteVM1},
			{api.KindGuestDelete, api.GuestDeleteArgs{Guest: "only-there"}},
			{api.KindGuestMigrate, api.MigrateArgs{Guest: "only-there", To: "kvm-a"}},
		} {
			_, err := r.SubmitAsCLI(r.A, c.kind, c.args)
			assert.Equal(t, api.KindUnknown, api.KindOf(err), "%s %+v: %v", c.kind, c.args, err)
			assert.ErrorContains(t, err, "kvm-b", c.kind)
		}
	}
}

func TestFreeLeaseProvesAGuestStopped(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.B.StopDaemon()
	g, err := lookupOn(r, r.A).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.NoError(t, g.CheckLocated())
	require.NoError(t, g.CheckHere())
}
