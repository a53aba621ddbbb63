package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
)

// withNVRAM gives vm1 UEFI variables on both hosts, at libvirt's default path.
func withNVRAM(r *rig) {
	for _, h := range []*Host{r.a, r.b} {
		r.defineUEFI(h, 1, "code.fd", coldNVRAM)
		r.putFile(h, coldNVRAM, "variables")
		r.putFile(h, coldTPM, "seed")
	}
}

// hasNewName asserts that each host has the guest under its new name, and nothing under the old one.
func (r *rig) hasNewName() {
	r.t.Helper()
	r.sync()
	for _, h := range r.c.Hosts {
		assert.Equal(r.t, renameVM1.Name, nameOf(h, UUID(1)), h.Name)
		assert.Equal(r.t, "variables", hostFile(h, strings.Replace(coldNVRAM, "vm1", renameVM1.Name, 1)), h.Name)
		assert.Equal(r.t, "seed", hostFile(h, coldTPM), h.Name)
		assert.NoFileExists(r.t, h.dir+coldNVRAM)
		assert.NotContains(r.t, hostFile(h, "/etc/libvirt/qemu/"+renameVM1.Name+".xml"), "vm1_VARS")
		assert.NotContains(r.t, problemsOf(h), "guest", h.Name)
		assert.Empty(r.t, h.Engine().Holding(), h.Name)
	}
}

func TestGuestRename(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		for _, down := range []bool{false, true} {
			t.Run(fmt.Sprint("registered=", registered, " down=", down), func(t *testing.T) {
				t.Parallel()
				r := newRig(t)
				withNVRAM(r)
				if registered {
					r.completes(api.KindGuestRegister, vm1Args)
					r.completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
				}
				withSnapshot(r)
				r.sync()
				volumes := r.volumeNames()
				if down {
					r.fails(r.b)
				}
				assert.Equal(t, down, strings.Contains(r.completes(api.KindGuestRename, renameVM1), "kvm-b was not updated"))
				if down {
					r.returns(r.b)
				}
				r.hasNewName()
				assert.Equal(t, volumes, r.volumeNames())
				assert.False(t, r.lookUp(vm1Record).AwaitsHost())
				if registered {
					assert.NotNil(t, r.registration(r.b).HA)
					assert.Empty(t, r.registration(r.b).Conflicts)
				}
				r.completes(api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: renameVM1.Name, Name: "one"})
				r.hasNewName()
				require.NoError(t, r.b.Virt.Start(ctx, renameVM1.Name))
			})
		}
	}
}

func TestGuestRenameMovesKeptNVRAM(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			if withNVRAM(r); registered {
				r.completes(api.KindGuestRegister, vm1Args)
			}
			renamed := strings.Replace(coldNVRAM, "vm1", renameVM1.Name, 1)
			for _, h := range r.c.Hosts {
				r.putFile(h, coldNVRAM+".replaced-conflict.1", "kept")
			}
			r.putFile(r.b, renamed+".replaced-conflict.1", "of an earlier guest")
			r.completes(api.KindGuestRename, renameVM1)
			r.hasNewName()
			assert.Equal(t, "kept", hostFile(r.a, renamed+".replaced-conflict.1"))
			assert.Equal(t, "of an earlier guest", hostFile(r.b, renamed+".replaced-conflict.1"))
			assert.Equal(t, "kept", hostFile(r.b, renamed+".replaced-conflict.2"))
			for _, h := range r.c.Hosts {
				assert.NoFileExists(t, h.dir+coldNVRAM+".replaced-conflict.1")
			}
		})
	}
}

func TestGuestRenameLeavesNoRecord(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withNVRAM(r)
	r.fails(r.b)
	r.completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "first"})
	r.completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "first", Name: renameVM1.Name})
	r.returns(r.b)
	r.hasNewName()
	assert.Equal(t, []string{"vg_san/vm1"}, r.volumeNames())
}

func TestGuestRenameRefuses(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before     func(*rig)
		name, want string
	}{
		"invalid":     {func(*rig) {}, "a/b", "invalid guest name"},
		"unchanged":   {func(*rig) {}, "vm1", "already has that name"},
		"taken":       {func(r *rig) { define(r.t, r.b, "new", 2) }, "new", "already exists on kvm-b"},
		"running":     {func(r *rig) { r.startOn(r.b) }, "new", "it is running on kvm-b"},
		"saved":       {func(r *rig) { r.startOn(r.b); r.saveVM1(r.b) }, "new", "managed-save image on kvm-b"},
		"silent host": {func(r *rig) { r.b.StopDaemon() }, "new", "cannot ask kvm-b"},
		"older host":  {func(r *rig) { r.b.release.Set(firstRelease) }, "new", "kvm-b"},
		"NVRAM in use": {func(r *rig) {
			withNVRAM(r)
			r.defineOn(r.a, []byte(strings.NewReplacer(">vm1<", ">other<", UUID(1), UUID(2), "vm1_VARS", "new_VARS").Replace(hostFile(r.a, vm1Definition))))
		}, "new", "guest other uses"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			c.before(r)
			r.rejects(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: c.name}, c.want)
		})
	}
}

func TestGuestRenameFails(t *testing.T) {
	suite.Ordinary(t)
	for name, meanwhile := range map[string]func(*rig, *work){
		"cancelled": func(_ *rig, w *work) { w.cancel("test") },
		"started":   func(r *rig, _ *work) { r.startOn(r.b) },
		"taken":     func(r *rig, _ *work) { define(r.t, r.b, "new", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			w := r.mustAsk(r.a, api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
			meanwhile(r, w)
			assert.Contains(t, w.end().Reason, "was not renamed")
			assert.True(t, r.isDefined(r.a) && r.isDefined(r.b))
			assert.Empty(t, r.a.Engine().Holding())
		})
	}
}

func TestGuestRenameCrashes(t *testing.T) {
	suite.Sweep(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			eachCrash(t, func(r *rig) {
				withNVRAM(r)
				if withSnapshot(r); registered {
					r.completes(api.KindGuestRegister, vm1Args)
				}
			}, func(t *testing.T, r *rig) {
				v := r.mustAsk(r.a, api.KindGuestRename, renameVM1).end()
				require.Equal(t, command.Done, v.Outcome, v.Reason)
				r.hasNewName()
			})
		})
	}
}

func TestBackupsFollowTheGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newDiskModel(newRig(t), "thin").rig
	dir := t.TempDir()
	backUp := func(guest string) api.Backup {
		return resultOf[api.Backup](r, api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: dir})
	}
	list := func(guest string) (ids []string) {
		for _, b := range resultOf[api.BackupList](r, api.KindBackupList, api.BackupListArgs{Guest: guest, Dir: dir}).Backups {
			ids = append(ids, b.ID)
		}
		return ids
	}
	first := backUp("vm1")
	require.NoError(t, os.CopyFS(dir+"/archive", os.DirFS(dir+"/vm1")))
	r.completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "old"})
	assert.Equal(t, []string{first.ID}, list("old"))

	// A new guest takes the name before the renamed one has its next backup.
	r.volume("vg_san", "next", rigSize)
	define(t, r.a, "vm1", 2, Disk{Path: "next"})
	r.rejects(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1}, "belong to an earlier guest")
	backUp("vm1")
	latest := backUp("vm1")
	r.completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{latest.ID}, list("vm1"))

	second := backUp("old")
	assert.Equal(t, first.ID, second.Disks[0].Parent)
	assert.Equal(t, []string{first.ID, second.ID}, list("old"))
	assert.Contains(t, r.completes(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "old", Dir: dir}), "verified: 2")
	assert.Equal(t, "old", resultOf[api.BackupRestoreResult](r, api.KindBackupRestore, api.BackupRestoreArgs{Guest: "old", Dir: dir, Backup: first.ID}).Guest)

	r.completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "old"})
	assert.Equal(t, list("old"), list(UUID(1)))
	r.completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "old", Dir: dir, Keep: 1})
	assert.Equal(t, []string{second.ID}, list("old"))
	r.completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "old", Dir: dir})
	assert.Equal(t, "old", nameOf(r.a, UUID(1)))
	assert.Equal(t, []string{first.ID}, list("archive"))

	// Earlier releases put the backups of both guests in one subdirectory.
	require.NoError(t, os.RemoveAll(dir+"/archive/.lock"))
	require.NoError(t, os.CopyFS(dir+"/vm1."+UUID(2), os.DirFS(dir+"/archive")))
	latest = backUp("vm1")
	r.completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{first.ID, latest.ID}, list("vm1"))
}
