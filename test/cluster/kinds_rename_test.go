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
func withNVRAM(r *Rig) {
	for _, h := range []*Host{r.A, r.B} {
		defineUEFI(r, h, 1, "code.fd", ColdNVRAM)
		r.PutFile(h, ColdNVRAM, "variables")
		r.PutFile(h, ColdTPM, "seed")
	}
}

// hasNewName asserts that each host has the guest under its new name, and nothing under the old one.
func hasNewName(r *Rig) {
	r.T.Helper()
	r.Sync()
	for _, h := range r.Cluster.Hosts {
		assert.Equal(r.T, RenameVM1.Name, NameOf(h, UUID(1)), h.Name)
		assert.Equal(r.T, "variables", HostFile(h, strings.Replace(ColdNVRAM, "vm1", RenameVM1.Name, 1)), h.Name)
		assert.Equal(r.T, "seed", HostFile(h, ColdTPM), h.Name)
		assert.NoFileExists(r.T, h.Dir+ColdNVRAM)
		assert.NotContains(r.T, HostFile(h, "/etc/libvirt/qemu/"+RenameVM1.Name+".xml"), "vm1_VARS")
		assert.NotContains(r.T, ProblemsOf(h), "guest", h.Name)
		assert.Empty(r.T, h.Engine().Holding(), h.Name)
	}
}

func TestGuestRename(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		for _, down := range []bool{false, true} {
			t.Run(fmt.Sprint("registered=", registered, " down=", down), func(t *testing.T) {
				t.Parallel()
				r := NewRig(t)
				withNVRAM(r)
				if registered {
					r.Completes(api.KindGuestRegister, VM1Args)
					r.Completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
				}
				WithSnapshot(r)
				r.Sync()
				volumes := r.VolumeNames()
				if down {
					failHost(r, r.B)
				}
				assert.Equal(t, down, strings.Contains(r.Completes(api.KindGuestRename, RenameVM1), "kvm-b was not updated"))
				if down {
					returnHost(r, r.B)
				}
				hasNewName(r)
				assert.Equal(t, volumes, r.VolumeNames())
				assert.False(t, r.LookUp(VM1Record).AwaitsHost())
				if registered {
					assert.NotNil(t, r.Registration(r.B).HA)
					assert.Empty(t, r.Registration(r.B).Conflicts)
				}
				r.Completes(api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: RenameVM1.Name, Name: "one"})
				hasNewName(r)
				require.NoError(t, r.B.Virt.Start(ctx, RenameVM1.Name))
			})
		}
	}
}

func TestGuestRenameMovesKeptNVRAM(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			r := NewRig(t)
			if withNVRAM(r); registered {
				r.Completes(api.KindGuestRegister, VM1Args)
			}
			renamed := strings.Replace(ColdNVRAM, "vm1", RenameVM1.Name, 1)
			for _, h := range r.Cluster.Hosts {
				r.PutFile(h, ColdNVRAM+".replaced-conflict.1", "kept")
			}
			r.PutFile(r.B, renamed+".replaced-conflict.1", "of an earlier guest")
			r.Completes(api.KindGuestRename, RenameVM1)
			hasNewName(r)
			assert.Equal(t, "kept", HostFile(r.A, renamed+".replaced-conflict.1"))
			assert.Equal(t, "of an earlier guest", HostFile(r.B, renamed+".replaced-conflict.1"))
			assert.Equal(t, "kept", HostFile(r.B, renamed+".replaced-conflict.2"))
			for _, h := range r.Cluster.Hosts {
				assert.NoFileExists(t, h.Dir+ColdNVRAM+".replaced-conflict.1")
			}
		})
	}
}

func TestGuestRenameLeavesNoRecord(t *testing.T) {
	suite.Ordinary(t)
	r := NewRig(t)
	withNVRAM(r)
	failHost(r, r.B)
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "first"})
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "first", Name: RenameVM1.Name})
	returnHost(r, r.B)
	hasNewName(r)
	assert.Equal(t, []string{"vg_san/vm1"}, r.VolumeNames())
}

func TestGuestRenameRefuses(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before     func(*Rig)
		name, want string
	}{
		"invalid":     {func(*Rig) {}, "a/b", "invalid guest name"},
		"unchanged":   {func(*Rig) {}, "vm1", "already has that name"},
		"taken":       {func(r *Rig) { Define(r.T, r.B, "new", 2) }, "new", "already exists on kvm-b"},
		"running":     {func(r *Rig) { r.StartOn(r.B) }, "new", "it is running on kvm-b"},
		"saved":       {func(r *Rig) { r.StartOn(r.B); saveVM1(r, r.B) }, "new", "managed-save image on kvm-b"},
		"silent host": {func(r *Rig) { r.B.StopDaemon() }, "new", "cannot ask kvm-b"},
		"older host":  {func(r *Rig) { r.B.Release.Set(FirstRelease) }, "new", "kvm-b"},
		"NVRAM in use": {func(r *Rig) {
			withNVRAM(r)
			r.DefineOn(r.A, []byte(strings.NewReplacer(">vm1<", ">other<", UUID(1), UUID(2), "vm1_VARS", "new_VARS").Replace(HostFile(r.A, VM1Definition))))
		}, "new", "guest other uses"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := NewRig(t)
			c.before(r)
			r.Rejects(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: c.name}, c.want)
		})
	}
}

func TestGuestRenameFails(t *testing.T) {
	suite.Ordinary(t)
	for name, meanwhile := range map[string]func(*Rig, *Work){
		"cancelled": func(_ *Rig, w *Work) { w.Cancel("test") },
		"started":   func(r *Rig, _ *Work) { r.StartOn(r.B) },
		"taken":     func(r *Rig, _ *Work) { Define(r.T, r.B, "new", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := NewRig(t)
			w := r.MustAsk(r.A, api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
			meanwhile(r, w)
			assert.Contains(t, w.End().Reason, "was not renamed")
			assert.True(t, r.IsDefined(r.A) && r.IsDefined(r.B))
			assert.Empty(t, r.A.Engine().Holding())
		})
	}
}

func TestGuestRenameCrashes(t *testing.T) {
	suite.Sweep(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			EachCrash(t, func(r *Rig) {
				withNVRAM(r)
				if WithSnapshot(r); registered {
					r.Completes(api.KindGuestRegister, VM1Args)
				}
			}, func(t *testing.T, r *Rig) {
				v := r.MustAsk(r.A, api.KindGuestRename, RenameVM1).End()
				require.Equal(t, command.Done, v.Outcome, v.Reason)
				hasNewName(r)
			})
		})
	}
}

func TestBackupsFollowTheGuest(t *testing.T) {
	suite.Ordinary(t)
	r := NewDiskModel(NewRig(t), "thin").Rig
	dir := t.TempDir()
	backUp := func(guest string) api.Backup {
		return ResultOf[api.Backup](r, api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: dir})
	}
	list := func(guest string) (ids []string) {
		for _, b := range ResultOf[api.BackupList](r, api.KindBackupList, api.BackupListArgs{Guest: guest, Dir: dir}).Backups {
			ids = append(ids, b.ID)
		}
		return ids
	}
	first := backUp("vm1")
	require.NoError(t, os.CopyFS(dir+"/archive", os.DirFS(dir+"/vm1")))
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "old"})
	assert.Equal(t, []string{first.ID}, list("old"))

	// A new guest takes the name before the renamed one has its next backup.
	r.AddVolume("vg_san", "next", RigSize)
	Define(t, r.A, "vm1", 2, Disk{Path: "next"})
	r.Rejects(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1}, "belong to an earlier guest")
	backUp("vm1")
	latest := backUp("vm1")
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{latest.ID}, list("vm1"))

	second := backUp("old")
	assert.Equal(t, first.ID, second.Disks[0].Parent)
	assert.Equal(t, []string{first.ID, second.ID}, list("old"))
	assert.Contains(t, r.Completes(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "old", Dir: dir}), "verified: 2")
	assert.Equal(t, "old", ResultOf[api.BackupRestoreResult](r, api.KindBackupRestore, api.BackupRestoreArgs{Guest: "old", Dir: dir, Backup: first.ID}).Guest)

	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "old"})
	assert.Equal(t, list("old"), list(UUID(1)))
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "old", Dir: dir, Keep: 1})
	assert.Equal(t, []string{second.ID}, list("old"))
	r.Completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "old", Dir: dir})
	assert.Equal(t, "old", NameOf(r.A, UUID(1)))
	assert.Equal(t, []string{first.ID}, list("archive"))

	// Earlier releases put the backups of both guests in one subdirectory.
	require.NoError(t, os.RemoveAll(dir+"/archive/.lock"))
	require.NoError(t, os.CopyFS(dir+"/vm1."+UUID(2), os.DirFS(dir+"/archive")))
	latest = backUp("vm1")
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{first.ID, latest.ID}, list("vm1"))
}
