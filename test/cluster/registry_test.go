package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func (r *rig) hasVersion(mib int, hosts ...*Host) {
	r.t.Helper()
	for _, h := range hosts {
		require.Contains(r.t, hostFile(h, "/etc/libvirt/qemu/vm1.xml"), fmt.Sprintf(">%d<", mib), h.Name)
	}
}

func TestRegisteredGuestStartsAnywhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.hasVersion(50, r.b, c)
	assert.Equal(t, "off", r.state(r.a, vm1Record))
	r.startOn(r.b)
	assert.Equal(t, "first", hostFile(r.b, vm1TPM))
	assert.Equal(t, "ex", r.state(r.b, vm1Record))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "held exclusively by kvm-b")
	assert.True(t, r.registration(c).Run.Wanted)

	r.putFile(r.b, vm1TPM, "second")
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
	assert.Equal(t, "off", r.state(r.b, vm1Record))
	r.c.Cut.Set(func(_, _, _ string) bool { return true })
	r.startOn(r.a)
	assert.Equal(t, "second", hostFile(r.a, vm1TPM), "the state comes from the storage alone")
	assert.Empty(t, gueststate.Replaced(r.a.dir+filepath.Dir(filepath.Dir(vm1TPM)), "conflict"))
}

func TestRegisteredEditIsNeverIgnored(t *testing.T) {
	suite.Ordinary(t)
	for name, between := range map[string]func(r *rig){
		"before the editor has stored it": func(*rig) {},
		"before the starter has read it": func(r *rig) {
			r.c.Cut.Set(func(_, _, _ string) bool { return true })
			r.a.Node().Registry.Sync(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, c := registeredRig(t)
			r.edit(r.a, 51)
			between(r)
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "kvm-b does not have its newest definition yet")
			assert.Equal(t, "off", r.state(r.b, "vg_san/vm1"))
			for _, file := range []string{"/state/virtlvm.db", "/state/virtlvm.db-wal"} {
				assert.NotContains(t, hostFile(r.b, file), "XML:", "the journal records the answers of peers")
			}
			r.sync()
			r.hasVersion(51, r.a, r.b, c)
			r.startOn(r.b)
			assert.Empty(t, r.registration(c).Conflicts)
		})
	}
}

func TestRegisteredEditWhileRunningElsewhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.startOn(r.b)
	r.edit(r.a, 51)
	r.a.Node().Registry.Sync(ctx)
	r.edit(r.a, 52)
	r.sync()
	r.hasVersion(52, r.a, r.b, c)

	r.c.Cut.Set(func(from, to, _ string) bool { return from == "kvm-a" || to == "kvm-a" })
	r.edit(r.a, 53)
	r.sync()
	assert.Contains(t, problemsOf(r.a), "the edit of its definition on this host is not stored yet")
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "its definition was edited on kvm-a, which has not stored the edit")
	r.until("the edit is stored", func() bool { return problemsOf(r.a) == "" })
	r.sync()
	r.hasVersion(53, r.b, c)
	r.startOn(c)
}

// The host that runs the guest has listed the record before the overruled host returned.
func TestRegisteredEditOfAHostThatWasOverruled(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.startOn(r.b)
	_, err := r.b.Run("lvchange", "--addtag", model.TagOverruled+"kvm-a", vm1Record)
	require.NoError(t, err)
	r.b.Node().Registry.Sync(ctx)
	r.a.Node().Registry.Sync(ctx)
	require.NotContains(t, r.tags(vm1Record), model.TagOverruled+"kvm-a")

	r.edit(r.a, 51)
	require.NoError(t, r.a.Node().Registry.Publish(ctx, UUID(1), false))
	r.sync()
	r.hasVersion(51, r.b, c)
}

func TestRegisteredConflictKeepsBoth(t *testing.T) {
	suite.Ordinary(t)
	for keep, want := range map[string]int{"kvm-b": 62, api.KeepStored: 61, "kvm-a": 61} {
		t.Run(keep, func(t *testing.T) {
			r, c := registeredRig(t)
			r.edit(r.a, 61)
			r.edit(r.b, 62)
			r.sync()
			r.hasVersion(61, r.a, r.b, c)
			assert.Contains(t, problemsOf(c), "the definition of vm1 has conflicting edits from kvm-b")
			require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "conflicting edits")
			r.rejects(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-c"}, "--keep kvm-b or --keep stored")
			r.succeedsOn(c, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: keep})
			r.sync()
			r.hasVersion(want, r.a, r.b, c)
			kept, _ := filepath.Glob(c.dir + "/state/registry/kept/vm1.*.xml")
			assert.Len(t, kept, 2)
			assert.Empty(t, problemsOf(r.b))
			r.startOn(r.b)
		})
	}
}

func TestRegistrationKeepsOtherCopies(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.edit(r.b, 40)
	r.putFile(r.b, vm1TPM, "old")
	r.edit(r.a, 50)
	r.putFile(r.a, vm1TPM, "new")
	r.startVM1()
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	assert.Len(t, r.a.Engine().HoldsBy(UUID(1)), 2, "the running guest takes over its record")
	r.hasVersion(50, r.b)
	kept, _ := filepath.Glob(r.b.dir + "/state/registry/kept/vm1.kvm-b.*.xml")
	assert.Len(t, kept, 1)
	require.NoError(t, r.a.Virt.Shutdown(ctx, "vm1"))
	r.startOn(r.b)
	assert.Equal(t, "new", hostFile(r.b, vm1TPM))
	assert.Equal(t, "old", hostFile(r.b, strings.Replace(vm1TPM, "/tpm2", ".replaced-conflict.1/tpm2", 1)))
}

func TestRegisteredGuestReturnsToAFreshHost(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.a.PowerCut()
	r.b.PowerCut()
	c.StopDaemon()
	for _, dir := range []string{"/state", "/etc/libvirt/qemu/vm1.xml", gueststate.LibvirtDir + "/swtpm"} {
		require.NoError(t, os.RemoveAll(c.dir+dir))
	}
	c.StartDaemon()
	r.sync()
	r.hasVersion(50, c)
	r.startOn(c)
	assert.Equal(t, "first", hostFile(c, vm1TPM))
}

func TestUndefineDoesNotDeleteRegisteredState(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.undefine(r.a)
	require.NoError(t, os.RemoveAll(r.a.dir+gueststate.LibvirtDir+"/swtpm"))
	r.sync()
	r.hasVersion(50, r.a)
	assert.Equal(t, "first", hostFile(r.a, vm1TPM))

	r.putFile(c, vm1TPM, "changed while stopped")
	r.startOn(r.a)
	assert.Equal(t, "changed while stopped", hostFile(r.a, vm1TPM))
}

func TestRegisteredGuestMigrates(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.startOn(r.a)
	require.NoError(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
	r.putFile(r.b, vm1TPM, "migrated")
	r.until("kvm-b has taken over", func() bool { return r.registration(c).Run.Host.Name == "kvm-b" })
	assert.Equal(t, "ex", r.state(r.b, vm1Record))
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
	r.sync()
	assert.False(t, r.registration(c).Run.Wanted)
	assert.Equal(t, "migrated", hostFile(r.a, vm1TPM))
	r.rejects(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, "is registered")
}

func TestRegisteredGuestStopsWithoutDaemon(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	r.startOn(r.a)
	r.a.StopDaemon()
	r.putFile(r.a, vm1TPM, "last")
	require.NoError(t, r.a.Virt.Shutdown(ctx, "vm1"))
	r.a.StartDaemon()
	r.until("released", func() bool { return r.state(r.a, vm1Record) == "off" && r.state(r.a, "vg_san/vm1") == "off" })
	r.c.Cut.Set(func(_, _, _ string) bool { return true })
	if r.registration(r.b).Run.Open {
		require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "has not stored its final NVRAM and TPM state")
	}
	r.c.Cut.Set(nil)
	r.startOn(r.b)
	assert.Equal(t, "last", hostFile(r.b, vm1TPM))
}

func TestDamagedRecord(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	data := r.content(vm1Record)
	copy(data[4096+100:], "damage")
	copy(data[100:], "damage")
	require.NoError(t, os.WriteFile(r.data(vm1Record), data, 0o600))
	r.sync()
	assert.Contains(t, problemsOf(c), "its checksum does not match")
	require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "cannot read the guest record")
	r.succeedsOn(r.a, api.KindGuestUnregister, vm1Args)
	assert.False(t, r.exists(vm1Record))
	assert.Empty(t, problemsOf(c))
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	r.startOn(c)
}

func TestUnregister(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{false, true} {
		r, c := registeredRig(t)
		r.startOn(r.b)
		r.putFile(r.b, vm1TPM, "newest")
		executor := r.b
		if !running {
			require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
			executor = r.a
		}
		r.succeedsOn(executor, api.KindGuestUnregister, vm1Args)
		assert.False(t, r.exists(vm1Record))
		assert.Equal(t, "newest", hostFile(executor, vm1TPM))
		assert.True(t, r.isDefined(executor))
		assert.False(t, r.isDefined(c))
		r.rejects(api.KindGuestUnregister, vm1Args, "is not registered")
	}
}

func TestRegisterRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.rejects(api.KindGuestRegister, api.RegisterArgs{Guest: "nobody"}, "neither running nor defined")
	r.b.release.Set(firstRelease)
	r.rejects(api.KindGuestRegister, vm1Args, "also defined on kvm-b, whose virtlvm is too old")
	r.b.release.Set("")
	r.edit(r.a, 50)
	r.startOn(r.b)
	r.rejects(api.KindGuestRegister, vm1Args, "is running on kvm-b")
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
	r.putFile(r.b, "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd", "newer")
	r.rejects(api.KindGuestRegister, vm1Args, "on kvm-b, where it last ran")
	require.NoError(t, os.Remove(r.b.dir+"/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"))
	r.redefineVM1(Disk{Path: "vm1", Extra: "<shareable/>"})
	r.rejects(api.KindGuestRegister, vm1Args, "no writable disk on an exclusively locked volume")
}

func TestRegisterCrashes(t *testing.T) {
	suite.Sweep(t)
	// The registry bypasses the killer's engine, so the daemon dies at its LVM commands.
	eachCrash(t, func(r *rig) { r.edit(r.a, 50) }, func(_ *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindGuestRegister, vm1Args).end()
		if v.Outcome != command.Done {
			r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
		}
		r.sync()
		r.hasVersion(50, r.b)
		r.startOn(r.b)
	})
}

// A snapshot and the registry write different sections of one record.
func TestRegisteredSnapshotRevertsEverywhere(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.succeedsOn(r.a, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
	r.sync()
	r.startOn(r.b)
	r.putFile(r.b, vm1TPM, "later")
	r.sync()
	r.succeedsOn(r.b, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "two"})
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
	r.succeedsOn(c, api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: "vm1", Name: "one"})
	r.sync()
	r.startOn(r.b)
	assert.Equal(t, "first", hostFile(r.b, vm1TPM))
	assert.Len(t, r.listed(r.a), 2)
	assert.Empty(t, r.registration(r.a).Conflicts)
}

func TestRegisteredGuestStaysOffOlderHosts(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	r.startOn(r.a)
	require.ErrorContains(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) (err error) {
		if s == fakevirt.StepBegun {
			_, err = r.a.Engine().Share(ctx, "kvm-b", api.LendRequest{UUID: UUID(1), Guest: "vm1"})
		}
		return err
	}}), "too old to keep the record of a registered guest")
}

// The record tells any host what became of a command whose executor is lost.
func TestRegistrationInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	investigate := func(kind string, args any) {
		w := r.mustAsk(r.a, kind, args)
		for _, want := range []command.Outcome{command.NotDone, command.Done} {
			v, err := r.kind(r.b, kind).Investigate(ctx, w.c)
			require.NoError(t, err)
			require.Equal(t, want, v.Outcome, kind)
			if want == command.NotDone {
				w.endsAs(command.Done)
			}
		}
	}
	investigate(api.KindGuestRegister, vm1Args)
	investigate(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	investigate(api.KindHADisable, vm1Args)
	r.edit(r.a, 61)
	r.edit(r.b, 62)
	r.sync()
	investigate(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	investigate(api.KindGuestUnregister, vm1Args)
}

func TestRegisteredGuestsAreUnknownWithoutALockspace(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	c.StopDaemon()
	require.NoError(t, c.LVM.LockStop("vg_san"))
	c.StartDaemon()
	require.ErrorContains(t, c.Node().Registry.Discover(ctx), "cannot list the registered guests of volume group vg_san")
	require.NoError(t, c.LVM.LockStart("vg_san"))
	require.NoError(t, c.Node().Registry.Discover(ctx))
	assert.Equal(t, "vm1", r.haStatus(c).Name)
}
