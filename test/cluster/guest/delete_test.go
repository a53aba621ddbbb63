package guest

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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

// traces lists the files of a host that are named after vm1 or its UUID, apart from the state that stays with kept disks.
func traces(h *cluster.Host) (paths []string) {
	for _, dir := range []string{"etc", "var/lib/libvirt", "state"} {
		_ = filepath.WalkDir(filepath.Join(h.Dir, dir), func(path string, e fs.DirEntry, err error) error {
			if path == model.DirKeptState.Path(h.Dir+"/state") {
				return fs.SkipDir
			}
			if err == nil && (strings.Contains(e.Name(), "vm1") || strings.Contains(e.Name(), cluster.UUID(1))) {
				paths = append(paths, strings.TrimPrefix(path, h.Dir))
			}
			return nil
		})
	}
	return paths
}

// deleted asserts that nothing is left of vm1 but some volumes, even after the registries have run.
func deleted(r *rig.Rig, volumes ...string) {
	r.T.Helper()
	r.Sync()
	assert.Equal(r.T, volumes, r.VolumeNames())
	for _, h := range r.Cluster.Hosts {
		assert.Empty(r.T, traces(h), h.Name)
		assert.NotContains(r.T, rig.ProblemsOf(h), "guest", h.Name)
		assert.Empty(r.T, h.Engine().Holding(), h.Name)
	}
}

// withBranches gives vm1 two snapshots, and returns to the first.
func withBranches(r *rig.Rig) {
	for _, name := range []string{"one", "two"} {
		r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1(name))
	}
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
}

// withEverything registers vm1 with NVRAM, TPM state and snapshots.
func withEverything(r *rig.Rig) {
	rig.WithGuestState(r)
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	withBranches(r)
	r.Sync()
}

func failHost(r *rig.Rig, h *cluster.Host) {
	h.PowerCut()
	r.Expire()
}

func returnHost(r *rig.Rig, h *cluster.Host) {
	h.Boot()
	require.NoError(r.T, h.LVM.LockStart("vg_two"))
	r.Expire()
}

// discardVM1 is a deletion that marks the volumes.
var discardVM1 = api.GuestDeleteArgs{Guest: "vm1", Discard: true}

// started returns a deletion on kvm-a that has done only its Start.
func started(r *rig.Rig, args api.GuestDeleteArgs) *rig.Work {
	w := r.MustAsk(r.A, api.KindGuestDelete, args)
	require.NoError(r.T, r.Kind(r.A, w.Kind).Start(command.WithPlanner(ctx, w), w.Command))
	w.Begun = true
	return w
}

func TestGuestDelete(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*rig.Rig){
		"plain":      func(r *rig.Rig) { r.RunOnce(r.B) },
		"snapshots":  withBranches,
		"registered": withEverything,
		"saved":      func(r *rig.Rig) { r.StartOn(r.B); saveVM1(r, r.B) },
		"renamed by virsh on one host": func(r *rig.Rig) {
			r.RunOnce(r.A)
			domrename(r, r.B, "vm1-other")
		},
		"undefined by virsh": func(r *rig.Rig) {
			withBranches(r)
			r.RemoveDefinition(r.A)
			r.RemoveDefinition(r.B)
		},
		"earlier state": func(r *rig.Rig) {
			rig.WithGuestState(r)
			r.PutFile(r.A, rig.ColdNVRAM+".replaced-conflict.1", "old")
			r.PutFile(r.A, "/bitmaps/"+cluster.UUID(1)+"/vda/b", "")
		},
		"restored twice": func(r *rig.Rig) {
			s, args := r.BackupSeries()
			for _, args.Backup = range s.Add(r.T, 2) {
				r.Completes(api.KindBackupRestore, args)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			before(r)
			assert.Contains(t, r.Submitted(r.A, api.KindGuestDelete, rig.DeleteVM1), "deleted guest vm1 with vg_")
			deleted(r)
			r.Rejects(api.KindGuestDelete, rig.DeleteVM1, "neither running nor defined")
		})
	}
}

func TestGuestDeleteKeepsWhatIsNotItsOwn(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	for _, lv := range []string{"both", "cluster", "iso", "medium", "shared-medium", "template", "base", "only-a"} {
		r.AddVolume("vg_san", lv, rig.Size)
	}
	r.Tag("vg_san/medium", model.TagMedium)
	r.Tag("vg_san/shared-medium", model.TagMedium)
	r.Tag("vg_san/template", model.TagShared)
	r.Tag("vg_san/template", model.TagMedium)
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), san.Qcow2Image(rig.Size, "/dev/vg_san/base", "raw"), 0o600))
	r.PutFile(r.A, "/disk.raw", "data")
	const readOnly = "<readonly/>"
	disks := []cluster.Disk{
		{Path: "vm1", Format: "qcow2"},
		{Path: "both"},
		{Path: "cluster", Extra: "<shareable/>"},
		{Path: "iso", Extra: readOnly},
		{Path: "medium", Extra: readOnly},
		{Path: "shared-medium", Extra: readOnly},
		{Path: "template", Extra: readOnly},
		{Path: "/disk.raw"},
	}
	cluster.Define(t, r.B, "vm1", 1, disks...)
	cluster.Define(t, r.A, "vm1", 1, append(disks, cluster.Disk{Path: "only-a"})...)
	require.NoError(t, lookupOn(r, r.A).Runs.Mark(cluster.UUID(1)))
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "both"}, cluster.Disk{Path: "shared-medium", Extra: readOnly})

	reason := r.Completes(api.KindGuestDelete, rig.DeleteVM1)
	for _, want := range []string{
		"with vg_san/vm1, vg_san/medium;",
		"vg_san/base (it is a base image",
		"vg_san/both (it is a disk of guest other, which is defined on kvm-b)",
		"vg_san/cluster (it is shareable)",
		"vg_san/iso (it is read-only",
		"vg_san/shared-medium (it is a disk of guest other",
		"vg_san/template (it is a template)",
		"/disk.raw (it is outside the shared storage)",
		"vg_san/only-a (the definition on kvm-b lacks it)",
	} {
		assert.Contains(t, reason, want)
	}
	deleted(r, "vg_san/base", "vg_san/both", "vg_san/cluster", "vg_san/iso", "vg_san/only-a", "vg_san/shared-medium", "vg_san/template")
	assert.Equal(t, "data", cluster.HostFile(r.A, "/disk.raw"))
}

// Without a definition, a restore knows the previous volume only by its name, which another volume may have by now.
func TestGuestDeleteKeepsANamesakeOfARestoredDisk(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	s, args := r.BackupSeries()
	s.Add(t, 1)
	r.RemoveDefinition(r.A)
	r.RemoveDefinition(r.B)
	r.Completes(api.KindBackupRestore, args)
	r.Submitted(r.A, api.KindGuestDelete, rig.DeleteVM1)
	deleted(r, "vg_san/vm1")
}

func TestGuestDeleteAccountsForWhatARevertOrRestoreDropped(t *testing.T) {
	suite.Ordinary(t)
	attach := func(r *rig.Rig) {
		r.AddVolume("vg_san", "data", rig.Size)
		r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Format: "raw"})
	}
	revert := func(r *rig.Rig) { r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one")) }
	for name, story := range map[string]func(r *rig.Rig, restore func()){
		"restore, revert":       func(r *rig.Rig, restore func()) { rig.WithSnapshot(r); restore(); revert(r) },
		"restore twice, revert": func(r *rig.Rig, restore func()) { rig.WithSnapshot(r); restore(); restore(); revert(r) },
		"attach, revert":        func(r *rig.Rig, _ func()) { rig.WithSnapshot(r); attach(r); revert(r) },
		"attach, detach": func(r *rig.Rig, _ func()) {
			attach(r)
			r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/data"})
		},
		"attach, restore":         func(r *rig.Rig, restore func()) { attach(r); restore() },
		"restore, attach, revert": func(r *rig.Rig, restore func()) { rig.WithSnapshot(r); restore(); attach(r); revert(r) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			s, args := r.BackupSeries()
			s.Add(t, 1)
			story(r, func() { r.Completes(api.KindBackupRestore, args) })
			reason := r.Submitted(r.A, api.KindGuestDelete, rig.DeleteVM1)
			if !strings.Contains(name, "attach") {
				deleted(r)
				return
			}
			assert.Contains(t, reason, "kept vg_san/data")
			deleted(r, "vg_san/data")
		})
	}
}

func TestGuestDeleteRemovesItsEjectedMedium(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	iso := t.TempDir() + "/install.iso"
	require.NoError(t, os.WriteFile(iso, rig.PatternData, 0o600))
	r.Completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", CDROM: iso, VG: "vg_san"})
	r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "web", Disk: "sda"})
	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"})
	assert.Equal(t, []string{"vg_san/vm1"}, r.VolumeNames())
}

func TestGuestDeleteKeepsTheChainOfAnotherGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithSnapshot(r)
	r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
	middle := r.Declared(r.A)[0][1]
	r.AddVolume("vg_two", "linked", rig.Size)
	require.NoError(t, os.WriteFile(r.Data("vg_two/linked"), san.Qcow2Image(rig.Size, "/dev/"+middle, "qcow2"), 0o600))
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "/dev/vg_two/linked", Format: "qcow2"})

	assert.Contains(t, r.Completes(api.KindGuestDelete, rig.DeleteVM1), "is a backing image of disk vda of guest other")
	deleted(r, "vg_san/vm1", middle, "vg_two/linked")
	require.NoError(t, r.B.Virt.Start(ctx, "other"))
	require.NoError(t, r.B.Virt.Destroy(ctx, "other"))
	r.Submitted(r.A, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "other"})
	deleted(r)
}

func TestGuestDeleteKeepsVolumes(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withEverything(r)
	chain := r.Declared(r.A)[0]
	volumes := slices.DeleteFunc(r.VolumeNames(), func(name string) bool { return name == rig.VM1Record })
	r.Completes(api.KindGuestDelete, rig.KeepVM1)
	deleted(r, volumes...)
	assert.Equal(t, rig.Pattern(), r.Content("vg_san/vm1"))
	assert.DirExists(t, model.DirKeptState.Path(r.A.Dir+"/state")+"/vm1-"+cluster.UUID(1))

	cluster.Define(t, r.A, "next", 2)
	r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "next", Volume: chain[0], Config: true})
	require.NoError(t, r.A.Virt.Start(ctx, "next"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "next"))
	require.NoError(t, r.A.Virt.UndefineStopped(ctx, "next"))
	for _, name := range slices.Backward(volumes) { // the base sorts first
		r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: name})
	}
	deleted(r)
}

func TestGuestDeleteKeepsTheEncryptionKnown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RemoveDefinition(r.B)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{
		Path: "vm1", Extra: "<encryption format='luks'><secret type='passphrase' uuid='" + cluster.UUID(7) + "'/></encryption>",
	})
	assert.Contains(t, r.Completes(api.KindGuestDelete, rig.KeepVM1), "the libvirt secret "+cluster.UUID(7)+" stays")
	assert.Equal(t, []string{model.TagLUKS + cluster.UUID(7)}, slices.DeleteFunc(r.Tags("vg_san/vm1"), model.IsDiskTag))
}

// A host that cannot apply a notice says so, and tries again.
func TestNoticeWaitsForARunningGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	failHost(r, r.B)
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
	returnHost(r, r.B)
	r.StartOn(r.B)
	r.Sync()
	assert.Contains(t, rig.ProblemsOf(r.B), "it is running or saved on kvm-b")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	r.Sync()
	assert.Equal(t, "new", rig.NameOf(r.B, cluster.UUID(1)))
	assert.NotContains(t, rig.ProblemsOf(r.B), "renamed")
}

func TestGuestDeleteRefuses(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before func(*rig.Rig)
		args   api.GuestDeleteArgs
		want   string
	}{
		"no name":           {func(*rig.Rig) {}, api.GuestDeleteArgs{}, "no guest is specified"},
		"running":           {(*rig.Rig).StartVM1, rig.DeleteVM1, "it is running on kvm-a"},
		"running elsewhere": {func(r *rig.Rig) { r.StartOn(r.B) }, rig.DeleteVM1, "it is running on kvm-b"},
		"silent host":       {func(r *rig.Rig) { r.B.StopDaemon() }, rig.DeleteVM1, "cannot ask kvm-b"},
		"saved":             {func(r *rig.Rig) { r.StartVM1(); saveVM1(r, r.A) }, rig.KeepVM1, "managed-save image"},
		"disputed":          {func(r *rig.Rig) { cluster.Define(r.T, r.B, "vm1", 1) }, rig.DeleteVM1, "virtlvm guest resolve"},
		"unreadable neighbour": {func(r *rig.Rig) {
			r.PutFile(r.B, "/etc/libvirt/qemu/broken.xml", "<domain><source dev='/dev/vg_san/vm1'")
		}, rig.DeleteVM1, "may be used by guest broken"},
		"due for a restart": {func(r *rig.Rig) {
			r.Completes(api.KindGuestRegister, rig.VM1Args)
			r.Completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
			r.StartOn(r.B)
			failHost(r, r.B)
		}, rig.DeleteVM1, "restarted automatically"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			c.before(r)
			r.Rejects(api.KindGuestDelete, c.args, c.want)
		})
	}
}

func TestGuestDeleteChecksAgainUnderTheLocks(t *testing.T) {
	suite.Ordinary(t)
	for name, meanwhile := range map[string]func(*rig.Rig){
		"started":  func(r *rig.Rig) { r.StartOn(r.B) },
		"shared":   func(r *rig.Rig) { cluster.Define(r.T, r.B, "other", 2, cluster.Disk{Path: "vm1"}) },
		"snapshot": rig.WithSnapshot,
		"replaced": func(r *rig.Rig) {
			_, err := r.B.Run("lvremove", "-y", "vg_san/vm1")
			require.NoError(r.T, err)
			r.AddVolume("vg_san", "vm1", rig.Size)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			w := r.MustAsk(r.A, api.KindGuestDelete, rig.DeleteVM1)
			meanwhile(r)
			volumes, tags := r.VolumeNames(), r.Tags("vg_san/vm1")
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, "was not deleted")
			assert.Equal(t, volumes, r.VolumeNames())
			assert.Equal(t, tags, r.Tags("vg_san/vm1"))
			assert.True(t, r.IsDefined(r.A) && r.IsDefined(r.B))
			assert.Empty(t, r.A.Engine().Holding())
		})
	}
}

func TestGuestDeleteChangesNothingWithoutItsMark(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	tags := r.Tags("vg_san/vm1")
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "lvchange", Match: "--addtag", Stderr: "no"})
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestDelete, discardVM1).End().Reason, "was not deleted")
	assert.Equal(t, tags, r.Tags("vg_san/vm1"))
	assert.Equal(t, rig.Pattern(), r.Content("vg_san/vm1"))
	assert.True(t, r.IsDefined(r.A) && r.IsDefined(r.B))
	assert.Empty(t, r.A.Engine().Holding())
}

// lvremove may have damaged a volume before it fails.
func TestGuestDeleteMarksWhatItCannotRemove(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "lvremove", ExitCode: 5, Stderr: "no"})
	reason := r.MustAsk(r.A, api.KindGuestDelete, rig.DeleteVM1).End().Reason
	assert.Contains(t, reason, "is incomplete")
	assert.Equal(t, 1, strings.Count(reason, "cannot remove"), reason)
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "incomplete")

	require.NoError(t, r.Cluster.SAN.ClearFaults())
	r.SucceedsOn(r.B, api.KindGuestDelete, rig.DeleteVM1)
	deleted(r)
}

// LVM discards before it commits, so the host may fail between the two.
func TestDeletionIsMarkedIfLVMDiscards(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, r.A.LVM.Set("issue_discards", "1"))
	started(r, rig.DeleteVM1)
	failHost(r, r.A)
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "incomplete")
}

// Without a mark, only the locks keep the guest from starting.
func TestUnmarkedDeletionEndsWithItsLocks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := started(r, rig.DeleteVM1)
	require.Error(t, r.B.Virt.Start(ctx, "vm1"))
	v, err := r.Kind(r.B, w.Kind).Investigate(ctx, w.Command)
	require.NoError(t, err)
	assert.Equal(t, command.NotYet, v.Outcome, v.Reason)

	failHost(r, r.A)
	v, err = r.Kind(r.B, w.Kind).Investigate(ctx, w.Command)
	require.NoError(t, err)
	assert.Contains(t, v.Reason, "before it had deleted anything")
	r.RunOnce(r.B)
	returnHost(r, r.A)
	assert.Contains(t, w.End().Reason, "was not deleted")
	r.RunOnce(r.A)
}

func TestGuestDeleteWhileAHostIsDown(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.ExtendVM1(r.B, "<nvram>"+rig.ColdNVRAM+"</nvram>", "")
			r.PutFile(r.B, rig.ColdNVRAM, "variables")
			if registered {
				r.SucceedsOn(r.B, api.KindGuestRegister, rig.VM1Args)
			}
			failHost(r, r.B)
			assert.Contains(t, r.Completes(api.KindGuestDelete, rig.DeleteVM1), "kvm-b was not updated (it is down)")
			assert.Equal(t, []string{rig.VM1Record}, r.VolumeNames())
			r.Rejects(api.KindGuestDelete, rig.DeleteVM1, "neither running nor defined")

			r.AddVolume("vg_san", "vm1", rig.Size)
			cluster.Define(t, r.A, "vm1", 2, cluster.Disk{Path: "vm1"})
			r.Completes(api.KindGuestRegister, rig.VM1Args)
			returnHost(r, r.B)
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "was deleted")
			r.Sync()
			assert.Contains(t, cluster.HostFile(r.B, rig.VM1Definition), cluster.UUID(2))
			assert.NoFileExists(t, r.B.Dir+rig.ColdNVRAM)
			assert.False(t, r.Exists(rig.VM1Record))
			r.RunOnce(r.B)
			r.Submitted(r.A, api.KindGuestDelete, rig.DeleteVM1)
			deleted(r)
		})
	}
}

// A guest that is restored with its UUID must survive the notice for the host that missed its deletion.
func TestGuestReturnsAfterItsDeletion(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	failHost(r, r.B)
	r.Completes(api.KindGuestDelete, rig.DeleteVM1)
	r.AddVolume("vg_san", "restored", rig.Size)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "restored"})
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	returnHost(r, r.B)
	r.Sync()
	assert.Equal(t, [][]string{{"vg_san/restored"}}, r.Declared(r.B))
	r.RunOnce(r.B)
	r.RunOnce(r.A)
}

func TestGuestDeleteInAFullVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	_, free, err := r.A.Engine().ExtentSize(ctx, "vg_san")
	require.NoError(t, err)
	r.AddVolume("vg_san", "rest", free)
	failHost(r, r.B)
	r.Completes(api.KindGuestDelete, rig.DeleteVM1)
	returnHost(r, r.B)
	deleted(r, "vg_san/rest")
}

func TestGuestDeleteDiscards(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	data, err := os.Open(r.Data("vg_san/vm1")) // remains readable after the removal
	require.NoError(t, err)
	defer data.Close()
	_, err = r.Ask(r.A, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1", Discard: true, KeepVolumes: true})
	require.ErrorContains(t, err, "cannot be used together")

	r.SucceedsOn(r.A, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1", Discard: true})
	deleted(r)
	content, err := io.ReadAll(data)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, make([]byte, rig.Size)))
}

func TestGuestDeleteZeroes(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ZeroFirst = "vg_san"
	data, err := os.Open(r.Data("vg_san/vm1")) // remains readable after the removal
	require.NoError(t, err)
	defer data.Close()

	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard"})
	w := r.MustAsk(r.A, api.KindGuestDelete, rig.DeleteVM1)
	w.Tick = func(s command.Status) {
		if s.State == command.Running {
			w.Cancel("test")
		}
	}
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "is incomplete: its volumes were not zeroed: it was cancelled")
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "incomplete")

	require.NoError(t, r.Cluster.SAN.ClearFaults())
	r.SucceedsOn(r.B, api.KindGuestDelete, rig.DeleteVM1)
	deleted(r)
	content := make([]byte, rig.Size)
	_, err = data.ReadAt(content, 0)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, make([]byte, rig.Size)))
}

func TestGuestDeleteCrashes(t *testing.T) {
	suite.Sweep(t)
	before := func(r *rig.Rig) {
		rig.WithGuestState(r)
		r.Completes(api.KindGuestRegister, rig.VM1Args)
		rig.WithSnapshot(r)
	}
	for name, args := range map[string]api.GuestDeleteArgs{"volumes": rig.DeleteVM1, "marked": discardVM1, "no volumes": rig.KeepVM1} {
		for _, reboots := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " reboot=", reboots), func(t *testing.T) {
				t.Parallel()
				rig.EachCrash(t, before, func(t *testing.T, r *rig.Rig) {
					var kept []string
					if args.KeepVolumes {
						kept = []string{"vg_san/vm1", r.Declared(r.A)[0][0]}
					}
					w := r.MustAsk(r.A, api.KindGuestDelete, args)
					if reboots {
						w.Restart = func() { r.A.PowerCut(); r.BootA() }
					}
					if v := w.End(); v.Outcome == command.NotDone {
						require.Contains(t, v.Reason, "was not deleted")
						r.Sync()
						r.LinearSnapshots(r.A, 1)
						r.HasGuest(r.A)
						r.RunOnce(r.A)
						return
					}
					deleted(r, kept...)
				})
			})
		}
	}
}

// The executor fails for good at each step. Another host reports the truth, and finishes the deletion.
func TestGuestDeleteIsRepeatedElsewhere(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.Completes(api.KindGuestRegister, rig.VM1Args)
		rig.WithSnapshot(r)
	}, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindGuestDelete, rig.DeleteVM1)
		w.Restart = func() {
			failHost(r, r.A)
			v, err := r.Kind(r.B, api.KindGuestDelete).Investigate(ctx, w.Command)
			require.NoError(t, err)
			if v.Outcome != command.Done {
				r.SucceedsOn(r.B, api.KindGuestDelete, rig.DeleteVM1)
			}
			assert.Subset(t, []string{rig.VM1Record}, r.VolumeNames())
			returnHost(r, r.A)
		}
		w.End()
		deleted(r)
	})
}

// A command that continues after an outage must not remove a guest that was rescued meanwhile.
func TestGuestDeleteSparesARescuedGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := started(r, discardVM1)
	failHost(r, r.A)
	_, err := r.B.Run("lvchange", "--deltag", model.TagIncomplete+w.Command.Key, "vg_san/vm1")
	require.NoError(t, err)
	returnHost(r, r.A)
	assert.Contains(t, w.End().Reason, "may have been modified")
	r.RunOnce(r.B)
	assert.Contains(t, w.End().Reason, "has been started on kvm-b")
	assert.True(t, r.Exists("vg_san/vm1") && r.IsDefined(r.A))
}

// A volume that cannot be looked up may be the disk of a guest that was restored meanwhile.
func TestGuestDeleteSparesARestoredGuestDespiteAnLVMError(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := started(r, discardVM1)
	failHost(r, r.A)
	returnHost(r, r.A)
	r.AddVolume("vg_two", "restored", rig.Size)
	for _, h := range []*cluster.Host{r.A, r.B} {
		cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "/dev/vg_two/restored"})
	}

	fault := cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: san.ToolListing, Match: "vg_two"})
	assert.Contains(t, w.Tries(1).Reason, "cannot check disk vda")
	require.NoError(t, r.Cluster.SAN.ClearFaults(fault))
	assert.Contains(t, w.End().Reason, "has got the volume vg_two/restored")
	assert.True(t, r.IsDefined(r.A) && r.IsDefined(r.B))
}
