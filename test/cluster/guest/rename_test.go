package guest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withNVRAM gives vm1 UEFI variables on both hosts, at libvirt's default path.
func withNVRAM(r *rig.Rig) {
	for _, h := range []*cluster.Host{r.A, r.B} {
		defineUEFI(r, h, 1, "code.fd", rig.ColdNVRAM)
		r.PutFile(h, rig.ColdNVRAM, "variables")
		r.PutFile(h, rig.ColdTPM, "seed")
	}
}

// hasNewName asserts that each host has the guest under its new name, and nothing under the old one.
func hasNewName(r *rig.Rig) {
	r.T.Helper()
	r.Sync()
	for _, h := range r.Cluster.Hosts {
		assert.Equal(r.T, rig.RenameVM1.Name, rig.NameOf(h, cluster.UUID(1)), h.Name)
		assert.Equal(r.T, "variables", cluster.HostFile(h, strings.Replace(rig.ColdNVRAM, "vm1", rig.RenameVM1.Name, 1)), h.Name)
		assert.Equal(r.T, "seed", cluster.HostFile(h, rig.ColdTPM), h.Name)
		assert.NoFileExists(r.T, h.Dir+rig.ColdNVRAM)
		assert.NotContains(r.T, cluster.HostFile(h, "/etc/libvirt/qemu/"+rig.RenameVM1.Name+".xml"), "vm1_VARS")
		assert.NotContains(r.T, rig.ProblemsOf(h), "guest", h.Name)
		assert.Empty(r.T, h.Engine().Holding(), h.Name)
	}
}

func TestGuestRename(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		for _, down := range []bool{false, true} {
			t.Run(fmt.Sprint("registered=", registered, " down=", down), func(t *testing.T) {
				t.Parallel()
				r := rig.New(t)
				withNVRAM(r)
				if registered {
					r.Completes(api.KindGuestRegister, rig.VM1Args)
					r.Completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
				}
				rig.WithSnapshot(r)
				r.Sync()
				volumes := r.VolumeNames()
				if down {
					failHost(r, r.B)
				}
				assert.Equal(t, down, strings.Contains(r.Completes(api.KindGuestRename, rig.RenameVM1), "kvm-b was not updated"))
				if down {
					returnHost(r, r.B)
				}
				hasNewName(r)
				assert.Equal(t, volumes, r.VolumeNames())
				assert.False(t, r.LookUp(rig.VM1Record).AwaitsHost())
				if registered {
					assert.NotNil(t, r.Registration(r.B).HA)
					assert.Empty(t, r.Registration(r.B).Conflicts)
				}
				r.Completes(api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: rig.RenameVM1.Name, Name: "one"})
				hasNewName(r)
				require.NoError(t, r.B.Virt.Start(ctx, rig.RenameVM1.Name))
			})
		}
	}
}

func TestGuestRenameMovesKeptNVRAM(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			if withNVRAM(r); registered {
				r.Completes(api.KindGuestRegister, rig.VM1Args)
			}
			renamed := strings.Replace(rig.ColdNVRAM, "vm1", rig.RenameVM1.Name, 1)
			for _, h := range r.Cluster.Hosts {
				r.PutFile(h, rig.ColdNVRAM+".replaced-conflict.1", "kept")
			}
			r.PutFile(r.B, renamed+".replaced-conflict.1", "of an earlier guest")
			r.Completes(api.KindGuestRename, rig.RenameVM1)
			hasNewName(r)
			assert.Equal(t, "kept", cluster.HostFile(r.A, renamed+".replaced-conflict.1"))
			assert.Equal(t, "of an earlier guest", cluster.HostFile(r.B, renamed+".replaced-conflict.1"))
			assert.Equal(t, "kept", cluster.HostFile(r.B, renamed+".replaced-conflict.2"))
			for _, h := range r.Cluster.Hosts {
				assert.NoFileExists(t, h.Dir+rig.ColdNVRAM+".replaced-conflict.1")
			}
		})
	}
}

func TestGuestRenameLeavesNoRecord(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withNVRAM(r)
	failHost(r, r.B)
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "first"})
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "first", Name: rig.RenameVM1.Name})
	returnHost(r, r.B)
	hasNewName(r)
	assert.Equal(t, []string{"vg_san/vm1"}, r.VolumeNames())
}

func TestGuestRenameRefuses(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before     func(*rig.Rig)
		name, want string
	}{
		"invalid":     {func(*rig.Rig) {}, "a/b", "invalid guest name"},
		"unchanged":   {func(*rig.Rig) {}, "vm1", "already has that name"},
		"taken":       {func(r *rig.Rig) { cluster.Define(r.T, r.B, "new", 2) }, "new", "already exists on kvm-b"},
		"running":     {func(r *rig.Rig) { r.StartOn(r.B) }, "new", "it is running on kvm-b"},
		"saved":       {func(r *rig.Rig) { r.StartOn(r.B); saveVM1(r, r.B) }, "new", "managed-save image on kvm-b"},
		"silent host": {func(r *rig.Rig) { r.B.StopDaemon() }, "new", "cannot ask kvm-b"},
		"NVRAM in use": {func(r *rig.Rig) {
			withNVRAM(r)
			r.DefineOn(r.A, []byte(strings.NewReplacer(">vm1<", ">other<", cluster.UUID(1), cluster.UUID(2), "vm1_VARS",
				"new_VARS").Replace(cluster.HostFile(r.A, rig.VM1Definition))))
		}, "new", "guest other uses"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			c.before(r)
			r.Rejects(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: c.name}, c.want)
		})
	}
}

func TestGuestRenameFails(t *testing.T) {
	suite.Ordinary(t)
	for name, meanwhile := range map[string]func(*rig.Rig, *rig.Work){
		"cancelled": func(_ *rig.Rig, w *rig.Work) { w.Cancel("test") },
		"started":   func(r *rig.Rig, _ *rig.Work) { r.StartOn(r.B) },
		"taken":     func(r *rig.Rig, _ *rig.Work) { cluster.Define(r.T, r.B, "new", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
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
			rig.EachCrash(t, func(r *rig.Rig) {
				withNVRAM(r)
				if rig.WithSnapshot(r); registered {
					r.Completes(api.KindGuestRegister, rig.VM1Args)
				}
			}, func(t *testing.T, r *rig.Rig) {
				v := r.MustAsk(r.A, api.KindGuestRename, rig.RenameVM1).End()
				require.Equal(t, command.Done, v.Outcome, v.Reason)
				hasNewName(r)
			})
		})
	}
}

func TestBackupsFollowTheGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewDiskModel(rig.New(t), "thin").Rig
	dir := t.TempDir()
	backUp := func(guest string) api.Backup {
		return rig.ResultOf[api.Backup](r, api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: dir})
	}
	list := func(guest string) (ids []string) {
		for _, b := range rig.ResultOf[api.BackupList](r, api.KindBackupList, api.BackupListArgs{Guest: guest, Dir: dir}).Backups {
			ids = append(ids, b.ID)
		}
		return ids
	}
	first := backUp("vm1")
	require.NoError(t, os.CopyFS(dir+"/archive", os.DirFS(dir+"/vm1")))
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "old"})
	assert.Equal(t, []string{first.ID}, list("old"))

	// A new guest takes the name before the renamed one has its next backup.
	r.AddVolume("vg_san", "next", rig.Size)
	cluster.Define(t, r.A, "vm1", 2, cluster.Disk{Path: "next"})
	r.Rejects(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1}, "belong to an earlier guest")
	backUp("vm1")
	latest := backUp("vm1")
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{latest.ID}, list("vm1"))

	second := backUp("old")
	assert.Equal(t, first.ID, second.Disks[0].Parent)
	assert.Equal(t, []string{first.ID, second.ID}, list("old"))
	assert.Contains(t, r.Completes(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "old", Dir: dir}), "verified: 2")
	assert.Equal(t, "old", rig.ResultOf[api.BackupRestoreResult](r, api.KindBackupRestore,
		api.BackupRestoreArgs{Guest: "old", Dir: dir, Backup: first.ID}).Guest)

	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "old"})
	assert.Equal(t, list("old"), list(cluster.UUID(1)))
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "old", Dir: dir, Keep: 1})
	assert.Equal(t, []string{second.ID}, list("old"))
	r.Completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "old", Dir: dir})
	assert.Equal(t, "old", rig.NameOf(r.A, cluster.UUID(1)))
	assert.Equal(t, []string{first.ID}, list("archive"))

	// Earlier releases put the backups of both guests in one subdirectory.
	require.NoError(t, os.RemoveAll(dir+"/archive/.lock"))
	require.NoError(t, os.RemoveAll(dir+"/archive/.index"))
	require.NoError(t, os.CopyFS(dir+"/vm1."+cluster.UUID(2), os.DirFS(dir+"/archive")))
	latest = backUp("vm1")
	r.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	assert.Equal(t, []string{first.ID, latest.ID}, list("vm1"))
}
