package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func hasVersion(r *rig.Rig, mib int, hosts ...*cluster.Host) {
	r.T.Helper()
	for _, h := range hosts {
		require.Contains(r.T, cluster.HostFile(h, "/etc/libvirt/qemu/vm1.xml"), fmt.Sprintf(">%d<", mib), h.Name)
	}
}

func TestRegisteredGuestStartsAnywhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	hasVersion(r, 50, r.B, c)
	assert.Equal(t, "off", r.State(r.A, rig.VM1Record))
	r.StartOn(r.B)
	assert.Equal(t, "first", cluster.HostFile(r.B, rig.VM1TPM))
	assert.Equal(t, "ex", r.State(r.B, rig.VM1Record))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "held exclusively by kvm-b")
	assert.True(t, r.Registration(c).Run.Wanted)

	r.PutFile(r.B, rig.VM1TPM, "second")
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	assert.Equal(t, "off", r.State(r.B, rig.VM1Record))
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	r.StartOn(r.A)
	assert.Equal(t, "second", cluster.HostFile(r.A, rig.VM1TPM), "the state comes from the storage alone")
	assert.Empty(t, gueststate.Replaced(r.A.Dir+filepath.Dir(filepath.Dir(rig.VM1TPM)), "conflict"))
}

func TestRegisteredEditIsNeverIgnored(t *testing.T) {
	suite.Ordinary(t)
	for name, between := range map[string]func(r *rig.Rig){
		"before the editor has stored it": func(*rig.Rig) {},
		"before the starter has read it": func(r *rig.Rig) {
			r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
			r.A.Node().Registry.Sync(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, c := rig.NewRegistered(t)
			r.Edit(r.A, 51)
			between(r)
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "kvm-b does not have its newest definition yet")
			assert.Equal(t, "off", r.State(r.B, "vg_san/vm1"))
			for _, file := range []string{"/state/virtlvm.db", "/state/virtlvm.db-wal"} {
				assert.NotContains(t, cluster.HostFile(r.B, file), "XML:", "the journal records the answers of peers")
			}
			r.Sync()
			hasVersion(r, 51, r.A, r.B, c)
			r.StartOn(r.B)
			assert.Empty(t, r.Registration(c).Conflicts)
		})
	}
}

func TestRegisteredEditWhileRunningElsewhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.StartOn(r.B)
	r.Edit(r.A, 51)
	r.A.Node().Registry.Sync(ctx)
	r.Edit(r.A, 52)
	r.Sync()
	hasVersion(r, 52, r.A, r.B, c)

	r.Cluster.Cut.Set(func(from, to, _ string) bool { return from == "kvm-a" || to == "kvm-a" })
	r.Edit(r.A, 53)
	r.Sync()
	assert.Contains(t, rig.ProblemsOf(r.A), "the edit of its definition on this host is not stored yet")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "its definition was edited on kvm-a, which has not stored the edit")
	r.Until("the edit is stored", func() bool { return rig.ProblemsOf(r.A) == "" })
	r.Sync()
	hasVersion(r, 53, r.B, c)
	r.StartOn(c)
}

// The host that runs the guest has listed the record before the overruled host returned.
func TestRegisteredEditOfAHostThatWasOverruled(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.StartOn(r.B)
	_, err := r.B.Run("lvchange", "--addtag", model.TagOverruled+"kvm-a", rig.VM1Record)
	require.NoError(t, err)
	r.B.Node().Registry.Sync(ctx)
	r.A.Node().Registry.Sync(ctx)
	require.NotContains(t, r.Tags(rig.VM1Record), model.TagOverruled+"kvm-a")

	r.Edit(r.A, 51)
	require.NoError(t, r.A.Node().Registry.Publish(ctx, cluster.UUID(1), false))
	r.Sync()
	hasVersion(r, 51, r.B, c)
}

func TestRegisteredConflictKeepsBoth(t *testing.T) {
	suite.Ordinary(t)
	for keep, want := range map[string]int{"kvm-b": 62, api.KeepStored: 61, "kvm-a": 61} {
		t.Run(keep, func(t *testing.T) {
			r, c := rig.NewRegistered(t)
			r.Edit(r.A, 61)
			r.Edit(r.B, 62)
			r.Sync()
			hasVersion(r, 61, r.A, r.B, c)
			assert.Contains(t, rig.ProblemsOf(c), "the definition of vm1 has conflicting edits from kvm-b")
			require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "conflicting edits")
			r.Rejects(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-c"}, "--keep kvm-b or --keep stored")
			r.SucceedsOn(c, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: keep})
			r.Sync()
			hasVersion(r, want, r.A, r.B, c)
			kept, _ := filepath.Glob(c.Dir + "/state/registry/kept/vm1.*.xml")
			assert.Len(t, kept, 2)
			assert.Empty(t, rig.ProblemsOf(r.B))
			r.StartOn(r.B)
		})
	}
}

func TestRegistrationKeepsOtherCopies(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Edit(r.B, 40)
	r.PutFile(r.B, rig.VM1TPM, "old")
	r.Edit(r.A, 50)
	r.PutFile(r.A, rig.VM1TPM, "new")
	r.StartVM1()
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	assert.Len(t, r.A.Engine().HoldsBy(cluster.UUID(1)), 2, "the running guest takes over its record")
	hasVersion(r, 50, r.B)
	kept, _ := filepath.Glob(r.B.Dir + "/state/registry/kept/vm1.kvm-b.*.xml")
	assert.Len(t, kept, 1)
	require.NoError(t, r.A.Virt.Shutdown(ctx, "vm1"))
	r.StartOn(r.B)
	assert.Equal(t, "new", cluster.HostFile(r.B, rig.VM1TPM))
	assert.Equal(t, "old", cluster.HostFile(r.B, strings.Replace(rig.VM1TPM, "/tpm2", ".replaced-conflict.1/tpm2", 1)))
}

func TestRegisteredGuestReturnsToAFreshHost(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.A.PowerCut()
	r.B.PowerCut()
	c.StopDaemon()
	for _, dir := range []string{"/state", "/etc/libvirt/qemu/vm1.xml", gueststate.LibvirtDir + "/swtpm"} {
		require.NoError(t, os.RemoveAll(c.Dir+dir))
	}
	c.StartDaemon()
	r.Sync()
	hasVersion(r, 50, c)
	r.StartOn(c)
	assert.Equal(t, "first", cluster.HostFile(c, rig.VM1TPM))
}

func TestUndefineDoesNotDeleteRegisteredState(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.RemoveDefinition(r.A)
	require.NoError(t, os.RemoveAll(r.A.Dir+gueststate.LibvirtDir+"/swtpm"))
	r.Sync()
	hasVersion(r, 50, r.A)
	assert.Equal(t, "first", cluster.HostFile(r.A, rig.VM1TPM))

	r.PutFile(c, rig.VM1TPM, "changed while stopped")
	r.StartOn(r.A)
	assert.Equal(t, "changed while stopped", cluster.HostFile(r.A, rig.VM1TPM))
}

func TestRegisteredGuestMigrates(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.StartOn(r.A)
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
	r.PutFile(r.B, rig.VM1TPM, "migrated")
	r.Until("kvm-b has taken over", func() bool { return r.Registration(c).Run.Host.Name == "kvm-b" })
	assert.Equal(t, "ex", r.State(r.B, rig.VM1Record))
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	r.Sync()
	assert.False(t, r.Registration(c).Run.Wanted)
	assert.Equal(t, "migrated", cluster.HostFile(r.A, rig.VM1TPM))
	r.Rejects(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, "is registered")
}

func TestRegisteredGuestStopsWithoutDaemon(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	r.StartOn(r.A)
	r.A.StopDaemon()
	r.PutFile(r.A, rig.VM1TPM, "last")
	require.NoError(t, r.A.Virt.Shutdown(ctx, "vm1"))
	r.A.StartDaemon()
	r.Until("released", func() bool { return r.State(r.A, rig.VM1Record) == "off" && r.State(r.A, "vg_san/vm1") == "off" })
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	if r.Registration(r.B).Run.Open {
		require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "has not stored its final NVRAM and TPM state")
	}
	r.Cluster.Cut.Set(nil)
	r.StartOn(r.B)
	assert.Equal(t, "last", cluster.HostFile(r.B, rig.VM1TPM))
}

func TestDamagedRecord(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	data := r.Content(rig.VM1Record)
	copy(data[4096+100:], "damage")
	copy(data[100:], "damage")
	require.NoError(t, os.WriteFile(r.Data(rig.VM1Record), data, 0o600))
	r.Sync()
	assert.Contains(t, rig.ProblemsOf(c), "its checksum does not match")
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "cannot read the guest record")
	r.SucceedsOn(r.A, api.KindGuestUnregister, rig.VM1Args)
	assert.False(t, r.Exists(rig.VM1Record))
	assert.Empty(t, rig.ProblemsOf(c))
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	r.StartOn(c)
}

func TestUnregister(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{false, true} {
		r, c := rig.NewRegistered(t)
		r.StartOn(r.B)
		r.PutFile(r.B, rig.VM1TPM, "newest")
		executor := r.B
		if !running {
			require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
			executor = r.A
		}
		r.SucceedsOn(executor, api.KindGuestUnregister, rig.VM1Args)
		assert.False(t, r.Exists(rig.VM1Record))
		assert.Equal(t, "newest", cluster.HostFile(executor, rig.VM1TPM))
		assert.True(t, r.IsDefined(executor))
		assert.False(t, r.IsDefined(c))
		r.Rejects(api.KindGuestUnregister, rig.VM1Args, "is not registered")
	}
}

func TestRegisterRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Rejects(api.KindGuestRegister, api.RegisterArgs{Guest: "nobody"}, "neither running nor defined")
	r.Edit(r.A, 50)
	r.StartOn(r.B)
	r.Rejects(api.KindGuestRegister, rig.VM1Args, "is running on kvm-b")
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	r.PutFile(r.B, "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd", "newer")
	r.Rejects(api.KindGuestRegister, rig.VM1Args, "on kvm-b, where it last ran")
	require.NoError(t, os.Remove(r.B.Dir+"/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"))
	r.RedefineVM1(cluster.Disk{Path: "vm1", Extra: "<shareable/>"})
	r.Rejects(api.KindGuestRegister, rig.VM1Args, "no writable disk on an exclusively locked volume")
}

func TestRegisterCrashes(t *testing.T) {
	suite.Sweep(t)
	// The registry bypasses the killer's engine, so the daemon dies at its LVM commands.
	rig.EachCrash(t, func(r *rig.Rig) { r.Edit(r.A, 50) }, func(_ *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestRegister, rig.VM1Args).End()
		if v.Outcome != command.Done {
			r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
		}
		r.Sync()
		hasVersion(r, 50, r.B)
		r.StartOn(r.B)
	})
}

// A snapshot and the registry write different sections of one record.
func TestRegisteredSnapshotRevertsEverywhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.SucceedsOn(r.A, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
	r.Sync()
	r.StartOn(r.B)
	r.PutFile(r.B, rig.VM1TPM, "later")
	r.Sync()
	r.SucceedsOn(r.B, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "two"})
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	r.SucceedsOn(c, api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: "vm1", Name: "one"})
	r.Sync()
	r.StartOn(r.B)
	assert.Equal(t, "first", cluster.HostFile(r.B, rig.VM1TPM))
	assert.Len(t, r.ListedSnapshots(r.A), 2)
	assert.Empty(t, r.Registration(r.A).Conflicts)
}

// The record tells any host what became of a command whose executor is lost.
func TestRegistrationInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	investigate := func(kind string, args any) {
		w := r.MustAsk(r.A, kind, args)
		for _, want := range []command.Outcome{command.NotDone, command.Done} {
			v, err := r.Kind(r.B, kind).Investigate(ctx, w.Command)
			require.NoError(t, err)
			require.Equal(t, want, v.Outcome, kind)
			if want == command.NotDone {
				w.EndsAs(command.Done)
			}
		}
	}
	investigate(api.KindGuestRegister, rig.VM1Args)
	investigate(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	investigate(api.KindHADisable, rig.VM1Args)
	r.Edit(r.A, 61)
	r.Edit(r.B, 62)
	r.Sync()
	investigate(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	investigate(api.KindGuestUnregister, rig.VM1Args)
}

func TestRegisteredGuestsAreUnknownWithoutALockspace(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	c.StopDaemon()
	require.NoError(t, c.LVM.LockStop("vg_san"))
	c.StartDaemon()
	require.ErrorContains(t, c.Node().Registry.Discover(ctx), "cannot list the registered guests of volume group vg_san")
	require.NoError(t, c.LVM.LockStart("vg_san"))
	require.NoError(t, c.Node().Registry.Discover(ctx))
	assert.Equal(t, "vm1", r.HAStatus(c).Name)
}
