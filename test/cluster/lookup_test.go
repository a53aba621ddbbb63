package cluster

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/test/cluster/suite"
)

func (r *rig) lookupOn(h *Host) lookup.Lookup { return r.deps(h.Daemon(), &killer{}).Lookup() }

// secondDiskOnA gives vm1 the disk vg_san/data on host a only.
func (r *rig) secondDiskOnA() {
	r.volume("vg_san", "data", rigSize)
	r.defineOn(r.a, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "data"}))
}

func (r *rig) currentHosts() (hosts []string) {
	r.t.Helper()
	for _, h := range []*Host{r.a, r.b} {
		g, err := r.lookupOn(h).Resolve(ctx, "vm1")
		require.NoError(r.t, err)
		hosts = append(hosts, g.Host)
	}
	return hosts
}

func TestStoppedGuestIsWhereItLastRan(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.secondDiskOnA()
	r.runOnce(r.b)
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, r.currentHosts())
	r.runOnce(r.a)
	r.defineOn(r.b, XML("vm1", UUID(1), Disk{Path: "vm1", Extra: "<serial>newer</serial>"}))
	r.succeedsOn(r.b, api.KindVolumeCopy, copyArgs) // host b is now the last holder of the lock
	assert.Equal(t, []string{"kvm-a", "kvm-a"}, r.currentHosts())

	// The storage overrides the runs.
	r.tag("vg_san/data", "virtlvm.superseded")
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, r.currentHosts())
}

func TestGuestWithoutRecordedRuns(t *testing.T) {
	suite.Ordinary(t)
	const nvram = "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"
	r := newRig(t)
	r.runOnce(r.b)
	require.NoError(t, os.RemoveAll(r.b.dir+"/state/runs"))
	r.putFile(r.a, nvram, "older")
	r.putFile(r.b, nvram, "newer")
	r.edit(r.a, 64)
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, r.currentHosts(), "the lease")
	r.secondDiskOnA()
	assert.Equal(t, []string{"kvm-a", "kvm-a"}, r.currentHosts(), "the newest definition")
}

func TestBackupHasTheDisksOfTheLastRun(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	r.secondDiskOnA()
	r.runOnce(r.a)
	args := api.BackupCreateArgs{Guest: "vm1", Dir: r.mountedDir()}

	reason := r.submitted(r.b, api.KindBackupCreate, args)
	assert.Contains(t, reason, "vdb was copied in full")
	assert.Contains(t, reason, "warning: kvm-b lacks disk vdb")
	_, err := r.ask(r.b, api.KindBackupCreate, args)
	require.ErrorContains(t, err, "is not the one on kvm-a, where it last ran: kvm-b lacks disk vdb")

	r.a.StopDaemon()
	assert.Contains(t, r.submitted(r.b, api.KindBackupCreate, args), "warning: kvm-a is unreachable")
	r.a.PowerCut()
	r.expire()
	assert.Contains(t, r.submitted(r.b, api.KindBackupCreate, args), "warning: kvm-a is down")
}

func TestUndeterminedGuestIsNotDestroyed(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	mergeable(r)
	r.runOnce(r.b)
	r.b.StopDaemon()
	for _, kind := range []string{api.KindSnapshotRevert, api.KindSnapshotDelete, api.KindSnapshotCreate} {
		_, err := r.submit(r.a, kind, ofVM1("one"))
		require.ErrorContains(t, err, "cannot determine", kind)
		require.ErrorContains(t, err, "kvm-b", kind)
	}
}

func TestDifferingDefinitionsAreReportedAndResolved(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	survey := func(h *Host) []string {
		problems, err := r.lookupOn(h).Survey(ctx)
		require.NoError(t, err)
		return texts(problems)
	}
	r.defineOn(r.b, XML("vm1", UUID(1), Disk{Path: "/dev/mapper/vg_san-vm1"}))
	assert.Empty(t, survey(r.a), "another path of the same volume")
	r.defineOn(r.b, bytes.Replace(XML("vm1", UUID(1), Disk{Path: "vm1"}), []byte(">48<"), []byte(">64<"), 1))
	r.secondDiskOnA()
	for _, h := range r.c.Hosts {
		require.Len(t, survey(h), 1)
		assert.Contains(t, survey(h)[0], "kvm-b lacks disk vdb (vg_san/data, raw)")
	}
	g, err := r.lookupOn(r.b).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.ErrorContains(t, g.CheckCertain(), "virtlvm guest resolve vm1 --keep HOST")

	r.submitted(r.b, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
	assert.Empty(t, survey(r.b))
	assert.Equal(t, r.declared(r.a), r.declared(r.b))
	assert.Contains(t, hostFile(r.b, vm1Definition), ">64<", "the rest of the definition is the host's own")

	r.defineOn(r.b, XML("vm1", UUID(1), Disk{Path: "gone"}))
	_, err = r.submit(r.a, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	require.ErrorContains(t, err, "missing or outdated")
}

func TestDiskChangesReachAllHosts(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			r := newRig(t, "kvm-c")
			c := r.c.Hosts["kvm-c"]
			if registered {
				r.completes(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
			}
			r.volume("vg_san", "data", rigSize)
			assert.NotContains(t, r.submitted(r.b, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}), "warning")
			for _, h := range r.c.Hosts {
				assert.Equal(t, [][]string{{"vg_san/vm1"}, {"vg_san/data"}}, r.declared(h), h.Name)
			}
			c.PowerCut()
			r.expire()
			assert.Contains(t, r.submitted(r.a, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}), "kvm-c was not updated (the host is down)")
			assert.Len(t, r.declared(r.a), 1)
			assert.Len(t, r.declared(r.b), 1)
		})
	}
}

func TestDiskChangeKeepsAnotherDiskAtItsTarget(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.runOnce(r.b)
	r.secondDiskOnA()
	r.volume("vg_san", "more", rigSize)
	assert.Contains(t, r.submitted(r.a, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/more", Target: "vdb"}), "kvm-a was not updated (kvm-a: its disk vdb is vg_san/data")
	assert.Equal(t, []string{"vg_san/data"}, r.declared(r.a)[1])
}

func TestNamesakesAndRenamedGuests(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.runOnce(r.a)
	r.domrename(r.a, "new")
	for _, h := range r.c.Hosts {
		_, err := r.submit(h, api.KindSnapshotCreate, ofVM1("one"))
		require.ErrorContains(t, err, "is named new on kvm-a", h.Name)
	}
	r.volume("vg_san", "other", rigSize)
	r.defineOn(r.a, XML("vm1", UUID(2), Disk{Path: "other"}))
	for _, h := range r.c.Hosts {
		_, err := r.submit(h, api.KindSnapshotCreate, ofVM1("one"))
		require.ErrorContains(t, err, "different guests are named vm1", h.Name)
	}
	withSnapshot(r) // with --host
}

func TestCommandsKeepASavedGuestResumable(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	r.startVM1()
	r.saveVM1(r.a)
	backup := api.BackupCreateArgs{Guest: "vm1", Dir: r.mountedDir()}
	for kind, args := range map[string]any{
		api.KindBackupCreate: backup, api.KindVolumeSnapshot: snapshotArgs, api.KindVolumeCopy: copyArgs, api.KindGuestMove: guestMoveArgs,
		api.KindVolumeExport: api.ExportArgs{Volume: "vg_san/vm1", File: r.mountedDir() + "/vm1.raw"},
		api.KindGuestDetach:  api.DetachArgs{Guest: "vm1", Disk: "vda"}, api.KindGuestClone: cloneArgs, api.KindSnapshotCreate: ofVM1("one"),
	} {
		_, err := r.ask(r.b, kind, args)
		require.ErrorContains(t, err, "managed-save image on kvm-a", kind)
	}
	_, err := r.b.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
	require.ErrorContains(t, err, "managed-save image on kvm-a")
	v, err := r.submit(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"})
	assert.Contains(t, fmt.Sprint(v, err), "managed-save image")
	r.defineOn(r.a, XML("other", UUID(2)))
	r.rejects(api.KindGuestAttach, api.AttachArgs{Guest: "other", Volume: "vg_san/vm1"}, "managed-save image")

	r.submitted(r.b, api.KindBackupCreate, backup)
	r.submitted(r.b, api.KindVolumeSnapshot, snapshotArgs)
	r.resumeVM1(r.a)
}

func TestGuestOnAnUnreachableHostIsNeitherHereNorStopped(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		r := newRig(t)
		if registered {
			r.completes(api.KindGuestRegister, vm1Args)
			r.sync()
		}
		r.volume("vg_san", "data", rigSize)
		r.startOn(r.b)
		r.b.StopDaemon()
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
			{api.KindSnapshotCreate, ofVM1("one")},
			{api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: t.TempDir()}},
			{api.KindGuestDelete, deleteVM1},
			{api.KindGuestDelete, api.GuestDeleteArgs{Guest: "only-there"}},
			{api.KindGuestMigrate, api.MigrateArgs{Guest: "only-there", To: "kvm-a"}},
		} {
			_, err := r.submit(r.a, c.kind, c.args)
			assert.Equal(t, api.KindUnknown, api.KindOf(err), "%s %+v: %v", c.kind, c.args, err)
			assert.ErrorContains(t, err, "kvm-b", c.kind)
		}
	}
}

func TestFreeLeaseProvesAGuestStopped(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.b.StopDaemon()
	g, err := r.lookupOn(r.a).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.NoError(t, g.CheckLocated())
	require.NoError(t, g.CheckHere())
}
