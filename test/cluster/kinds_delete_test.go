package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// traces lists the files of a host that are named after vm1 or its UUID.
func traces(h *Host) (paths []string) {
	for _, dir := range []string{"etc", "var/lib/libvirt", "state"} {
		_ = filepath.WalkDir(filepath.Join(h.dir, dir), func(path string, e fs.DirEntry, err error) error {
			if err == nil && (strings.Contains(e.Name(), "vm1") || strings.Contains(e.Name(), UUID(1))) {
				paths = append(paths, strings.TrimPrefix(path, h.dir))
			}
			return nil
		})
	}
	return paths
}

// deleted asserts that nothing is left of vm1 but some volumes, even after the registries have run.
func (r *rig) deleted(volumes ...string) {
	r.t.Helper()
	r.sync()
	assert.Equal(r.t, volumes, r.volumeNames())
	for _, h := range r.c.Hosts {
		assert.Empty(r.t, traces(h), h.Name)
		assert.NotContains(r.t, problemsOf(h), "guest", h.Name)
		assert.Empty(r.t, h.Engine().Holding(), h.Name)
	}
}

// withBranches gives vm1 two snapshots, and returns to the first.
func withBranches(r *rig) {
	for _, name := range []string{"one", "two"} {
		r.completes(api.KindSnapshotCreate, ofVM1(name))
	}
	r.completes(api.KindSnapshotRevert, ofVM1("one"))
}

// withEverything registers vm1 with NVRAM, TPM state and snapshots.
func withEverything(r *rig) {
	withGuestState(r)
	r.completes(api.KindGuestRegister, vm1Args)
	withBranches(r)
	r.sync()
}

func (r *rig) fails(h *Host) {
	h.PowerCut()
	r.expire()
}

func (r *rig) returns(h *Host) {
	h.Boot()
	require.NoError(r.t, h.LVM.LockStart("vg_two"))
	r.expire()
}

func TestGuestDelete(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*rig){
		"plain":      func(r *rig) { r.runOnce(r.b) },
		"snapshots":  withBranches,
		"registered": withEverything,
		"saved":      func(r *rig) { r.startOn(r.b); r.saveVM1(r.b) },
		"renamed by virsh on one host": func(r *rig) {
			r.runOnce(r.a)
			r.domrename(r.b, "vm1-other")
		},
		"undefined by virsh": func(r *rig) {
			withBranches(r)
			r.undefine(r.a)
			r.undefine(r.b)
		},
		"earlier state": func(r *rig) {
			withGuestState(r)
			r.putFile(r.a, coldNVRAM+".replaced-conflict.1", "old")
			r.putFile(r.a, "/bitmaps/"+UUID(1)+"/vda/b", "")
		},
		"restored twice": func(r *rig) {
			s, args := r.backupSeries()
			for _, args.Backup = range s.Add(r.t, 2) {
				r.completes(api.KindBackupRestore, args)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			before(r)
			assert.Contains(t, r.submitted(r.a, api.KindGuestDelete, deleteVM1), "deleted guest vm1 with vg_")
			r.deleted()
			r.rejects(api.KindGuestDelete, deleteVM1, "neither running nor defined")
		})
	}
}

func TestGuestDeleteKeepsWhatIsNotItsOwn(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	for _, lv := range []string{"both", "cluster", "iso", "medium", "shared-medium", "template", "base", "only-a"} {
		r.volume("vg_san", lv, rigSize)
	}
	r.tag("vg_san/medium", model.TagMedium)
	r.tag("vg_san/shared-medium", model.TagMedium)
	r.tag("vg_san/template", model.TagShared)
	r.tag("vg_san/template", model.TagMedium)
	require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), san.Qcow2Image(rigSize, "/dev/vg_san/base", "raw"), 0o600))
	r.putFile(r.a, "/disk.raw", "data")
	const readOnly = "<readonly/>"
	disks := []Disk{
		{Path: "vm1", Format: "qcow2"},
		{Path: "both"},
		{Path: "cluster", Extra: "<shareable/>"},
		{Path: "iso", Extra: readOnly},
		{Path: "medium", Extra: readOnly},
		{Path: "shared-medium", Extra: readOnly},
		{Path: "template", Extra: readOnly},
		{Path: "/disk.raw"},
	}
	define(t, r.b, "vm1", 1, disks...)
	define(t, r.a, "vm1", 1, append(disks, Disk{Path: "only-a"})...)
	require.NoError(t, r.lookupOn(r.a).Runs.Mark(UUID(1)))
	define(t, r.b, "other", 2, Disk{Path: "both"}, Disk{Path: "shared-medium", Extra: readOnly})

	reason := r.completes(api.KindGuestDelete, deleteVM1)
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
	r.deleted("vg_san/base", "vg_san/both", "vg_san/cluster", "vg_san/iso", "vg_san/only-a", "vg_san/shared-medium", "vg_san/template")
	assert.Equal(t, "data", hostFile(r.a, "/disk.raw"))
}

// Without a definition, a restore knows the previous volume only by its name, which another volume may have by now.
func TestGuestDeleteKeepsANamesakeOfARestoredDisk(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	s, args := r.backupSeries()
	s.Add(t, 1)
	r.undefine(r.a)
	r.undefine(r.b)
	r.completes(api.KindBackupRestore, args)
	r.submitted(r.a, api.KindGuestDelete, deleteVM1)
	r.deleted("vg_san/vm1")
}

func TestGuestDeleteAccountsForWhatARevertOrRestoreDropped(t *testing.T) {
	suite.Ordinary(t)
	attach := func(r *rig) {
		r.volume("vg_san", "data", rigSize)
		r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Format: "raw"})
	}
	revert := func(r *rig) { r.completes(api.KindSnapshotRevert, ofVM1("one")) }
	for name, story := range map[string]func(r *rig, restore func()){
		"restore, revert":       func(r *rig, restore func()) { withSnapshot(r); restore(); revert(r) },
		"restore twice, revert": func(r *rig, restore func()) { withSnapshot(r); restore(); restore(); revert(r) },
		"attach, revert":        func(r *rig, _ func()) { withSnapshot(r); attach(r); revert(r) },
		"attach, detach": func(r *rig, _ func()) {
			attach(r)
			r.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/data"})
		},
		"attach, restore":         func(r *rig, restore func()) { attach(r); restore() },
		"restore, attach, revert": func(r *rig, restore func()) { withSnapshot(r); restore(); attach(r); revert(r) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			s, args := r.backupSeries()
			s.Add(t, 1)
			story(r, func() { r.completes(api.KindBackupRestore, args) })
			reason := r.submitted(r.a, api.KindGuestDelete, deleteVM1)
			if !strings.Contains(name, "attach") {
				r.deleted()
				return
			}
			assert.Contains(t, reason, "kept vg_san/data")
			r.deleted("vg_san/data")
		})
	}
}

func TestGuestDeleteRemovesItsEjectedMedium(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	iso := t.TempDir() + "/install.iso"
	require.NoError(t, os.WriteFile(iso, patternData, 0o600))
	r.completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", CDROM: iso, VG: "vg_san"})
	r.completes(api.KindGuestDetach, api.DetachArgs{Guest: "web", Disk: "sda"})
	r.completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"})
	assert.Equal(t, []string{"vg_san/vm1"}, r.volumeNames())
}

func TestGuestDeleteKeepsTheChainOfAnotherGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withSnapshot(r)
	r.completes(api.KindSnapshotCreate, ofVM1("two"))
	middle := r.declared(r.a)[0][1]
	r.volume("vg_two", "linked", rigSize)
	require.NoError(t, os.WriteFile(r.data("vg_two/linked"), san.Qcow2Image(rigSize, "/dev/"+middle, "qcow2"), 0o600))
	define(t, r.b, "other", 2, Disk{Path: "/dev/vg_two/linked", Format: "qcow2"})

	assert.Contains(t, r.completes(api.KindGuestDelete, deleteVM1), "is a backing image of disk vda of guest other")
	r.deleted("vg_san/vm1", middle, "vg_two/linked")
	require.NoError(t, r.b.Virt.Start(ctx, "other"))
	require.NoError(t, r.b.Virt.Destroy(ctx, "other"))
	r.submitted(r.a, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "other"})
	r.deleted()
}

func TestGuestDeleteKeepsVolumes(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withEverything(r)
	chain := r.declared(r.a)[0]
	volumes := slices.DeleteFunc(r.volumeNames(), func(name string) bool { return name == vm1Record })
	r.completes(api.KindGuestDelete, keepVM1)
	r.deleted(volumes...)
	assert.Equal(t, pattern(), r.content("vg_san/vm1"))

	define(t, r.a, "next", 2)
	r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "next", Volume: chain[0], Config: true})
	require.NoError(t, r.a.Virt.Start(ctx, "next"))
	require.NoError(t, r.a.Virt.Destroy(ctx, "next"))
	require.NoError(t, r.a.Virt.UndefineStopped(ctx, "next"))
	for _, name := range slices.Backward(volumes) { // the base sorts first
		r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: name})
	}
	r.deleted()
}

func TestGuestDeleteKeepsTheEncryptionKnown(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.undefine(r.b)
	define(t, r.a, "vm1", 1, Disk{Path: "vm1", Extra: "<encryption format='luks'><secret type='passphrase' uuid='" + UUID(7) + "'/></encryption>"})
	assert.Contains(t, r.completes(api.KindGuestDelete, keepVM1), "the libvirt secret "+UUID(7)+" stays")
	assert.Equal(t, []string{storage.TagLUKS + UUID(7)}, r.tags("vg_san/vm1"))
}

// olderUses answers like the releases that do not say which volume a use refers to.
type olderUses struct{ Net }

func (n olderUses) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	answer, err := n.Net.Call(ctx, from, to, path, body)
	if path == api.CallNamed.Path {
		answer = regexp.MustCompile(`\{"volume":"[^"]*","host"`).ReplaceAll(answer, []byte(`{"host"`))
	}
	return answer, err
}

func TestGuestDeleteAsksAnOlderHostAboutEachVolume(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.c.Net.Set(olderUses{r.c.Direct()})
	r.b.release.Set(firstRelease)
	r.undefine(r.b)
	r.volume("vg_san", "both", rigSize)
	define(t, r.a, "vm1", 1, Disk{Path: "vm1"}, Disk{Path: "both"})
	define(t, r.b, "other", 2, Disk{Path: "both"})
	r.completes(api.KindGuestDelete, deleteVM1)
	r.deleted("vg_san/both")
}

// A host that cannot apply a notice says so, and tries again.
func TestNoticeWaitsForARunningGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.fails(r.b)
	r.completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
	r.returns(r.b)
	r.startOn(r.b)
	r.sync()
	assert.Contains(t, problemsOf(r.b), "it is running or saved on kvm-b")
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	r.sync()
	assert.Equal(t, "new", nameOf(r.b, UUID(1)))
	assert.NotContains(t, problemsOf(r.b), "renamed")
}

func TestGuestDeleteRefuses(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before func(*rig)
		args   api.GuestDeleteArgs
		want   string
	}{
		"no name":           {func(*rig) {}, api.GuestDeleteArgs{}, "no guest is specified"},
		"running":           {(*rig).startVM1, deleteVM1, "it is running on kvm-a"},
		"running elsewhere": {func(r *rig) { r.startOn(r.b) }, deleteVM1, "it is running on kvm-b"},
		"silent host":       {func(r *rig) { r.b.StopDaemon() }, deleteVM1, "cannot ask kvm-b"},
		"older host":        {func(r *rig) { r.b.release.Set(firstRelease) }, deleteVM1, "older release"},
		"saved":             {func(r *rig) { r.startVM1(); r.saveVM1(r.a) }, keepVM1, "managed-save image"},
		"other volumes":     {func(*rig) {}, api.GuestDeleteArgs{Guest: "vm1", Confirmed: "0"}, "since the deletion was confirmed"},
		"disputed":          {func(r *rig) { define(r.t, r.b, "vm1", 1) }, deleteVM1, "virtlvm guest resolve"},
		"unreadable neighbour": {func(r *rig) {
			r.putFile(r.b, "/etc/libvirt/qemu/broken.xml", "<domain><source dev='/dev/vg_san/vm1'")
		}, deleteVM1, "may be used by guest broken"},
		"due for a restart": {func(r *rig) {
			r.completes(api.KindGuestRegister, vm1Args)
			r.completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
			r.startOn(r.b)
			r.fails(r.b)
		}, deleteVM1, "restarted automatically"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			c.before(r)
			r.rejects(api.KindGuestDelete, c.args, c.want)
		})
	}
}

func TestGuestDeleteChecksAgainUnderTheLocks(t *testing.T) {
	suite.Ordinary(t)
	for name, meanwhile := range map[string]func(*rig){
		"started":  func(r *rig) { r.startOn(r.b) },
		"shared":   func(r *rig) { define(r.t, r.b, "other", 2, Disk{Path: "vm1"}) },
		"snapshot": withSnapshot,
		"replaced": func(r *rig) {
			_, err := r.b.Run("lvremove", "-y", "vg_san/vm1")
			require.NoError(r.t, err)
			r.volume("vg_san", "vm1", rigSize)
		},
		"tagging fails": func(r *rig) {
			fault(r.t, r.c, san.Fault{Kind: san.FaultExit, Tool: "lvchange", Match: "--addtag", Stderr: "no"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			w := r.mustAsk(r.a, api.KindGuestDelete, deleteVM1)
			meanwhile(r)
			volumes, tags := r.volumeNames(), r.tags("vg_san/vm1")
			v := w.end()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, "was not deleted")
			assert.Equal(t, volumes, r.volumeNames())
			assert.Equal(t, tags, r.tags("vg_san/vm1"))
			assert.True(t, r.isDefined(r.a) && r.isDefined(r.b))
			assert.Empty(t, r.a.Engine().Holding())
		})
	}
}

func TestGuestDeleteWhileAHostIsDown(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.extendVM1(r.b, "<nvram>"+coldNVRAM+"</nvram>", "")
			r.putFile(r.b, coldNVRAM, "variables")
			if registered {
				r.succeedsOn(r.b, api.KindGuestRegister, vm1Args)
			}
			r.fails(r.b)
			assert.Contains(t, r.completes(api.KindGuestDelete, deleteVM1), "kvm-b was not updated (it is down)")
			assert.Equal(t, []string{vm1Record}, r.volumeNames())
			r.rejects(api.KindGuestDelete, deleteVM1, "neither running nor defined")

			r.volume("vg_san", "vm1", rigSize)
			define(t, r.a, "vm1", 2, Disk{Path: "vm1"})
			r.completes(api.KindGuestRegister, vm1Args)
			r.returns(r.b)
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "was deleted")
			r.sync()
			assert.Contains(t, hostFile(r.b, vm1Definition), UUID(2))
			assert.NoFileExists(t, r.b.dir+coldNVRAM)
			assert.False(t, r.exists(vm1Record))
			r.runOnce(r.b)
			r.submitted(r.a, api.KindGuestDelete, deleteVM1)
			r.deleted()
		})
	}
}

// A guest that is restored with its UUID must survive the notice for the host that missed its deletion.
func TestGuestReturnsAfterItsDeletion(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.fails(r.b)
	r.completes(api.KindGuestDelete, deleteVM1)
	r.volume("vg_san", "restored", rigSize)
	define(t, r.a, "vm1", 1, Disk{Path: "restored"})
	r.completes(api.KindGuestRegister, vm1Args)
	r.returns(r.b)
	r.sync()
	assert.Equal(t, [][]string{{"vg_san/restored"}}, r.declared(r.b))
	r.runOnce(r.b)
	r.runOnce(r.a)
}

func TestGuestDeleteInAFullVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	_, free, err := r.a.Engine().ExtentSize(ctx, "vg_san")
	require.NoError(t, err)
	r.volume("vg_san", "rest", free)
	r.fails(r.b)
	r.completes(api.KindGuestDelete, deleteVM1)
	r.returns(r.b)
	r.deleted("vg_san/rest")
}

func TestGuestDeleteDiscards(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	data, err := os.Open(r.data("vg_san/vm1")) // remains readable after the removal
	require.NoError(t, err)
	defer data.Close()
	_, err = r.ask(r.a, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1", Discard: true, KeepVolumes: true})
	require.ErrorContains(t, err, "cannot be used together")

	r.succeedsOn(r.a, api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1", Discard: true})
	r.deleted()
	content, err := io.ReadAll(data)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, make([]byte, rigSize)))
}

func TestGuestDeleteZeroes(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.zeroFirst = "vg_san"
	data, err := os.Open(r.data("vg_san/vm1")) // remains readable after the removal
	require.NoError(t, err)
	defer data.Close()

	fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard"})
	w := r.mustAsk(r.a, api.KindGuestDelete, deleteVM1)
	w.tick = func(s command.Status) {
		if s.Where == command.Running {
			w.cancel("test")
		}
	}
	v := w.end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "is incomplete: its volumes were not zeroed: it was cancelled")
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "incomplete")

	require.NoError(t, r.c.SAN.ClearFaults())
	r.succeedsOn(r.b, api.KindGuestDelete, deleteVM1)
	r.deleted()
	content := make([]byte, rigSize)
	_, err = data.ReadAt(content, 0)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, make([]byte, rigSize)))
}

func TestGuestDeleteCrashes(t *testing.T) {
	suite.Sweep(t)
	before := func(r *rig) {
		withGuestState(r)
		r.completes(api.KindGuestRegister, vm1Args)
		withSnapshot(r)
	}
	for name, args := range map[string]api.GuestDeleteArgs{"volumes": deleteVM1, "no volumes": keepVM1} {
		for _, reboots := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " reboot=", reboots), func(t *testing.T) {
				t.Parallel()
				eachCrash(t, before, func(t *testing.T, r *rig) {
					var kept []string
					if args.KeepVolumes {
						kept = []string{"vg_san/vm1", r.declared(r.a)[0][0]}
					}
					w := r.mustAsk(r.a, api.KindGuestDelete, args)
					if reboots {
						w.restart = func() { r.a.PowerCut(); r.boot() }
					}
					if v := w.end(); v.Outcome == command.NotDone {
						require.Contains(t, v.Reason, "was not deleted")
						r.sync()
						r.linearSnapshots(r.a, 1)
						r.hasGuest(r.a)
						r.runOnce(r.a)
						return
					}
					r.deleted(kept...)
				})
			})
		}
	}
}

// The executor fails for good at each step. Another host reports the truth, and finishes the deletion.
func TestGuestDeleteIsRepeatedElsewhere(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		r.completes(api.KindGuestRegister, vm1Args)
		withSnapshot(r)
	}, func(t *testing.T, r *rig) {
		w := r.mustAsk(r.a, api.KindGuestDelete, deleteVM1)
		w.restart = func() {
			r.fails(r.a)
			v, err := r.kind(r.b, api.KindGuestDelete).Investigate(ctx, w.c)
			require.NoError(t, err)
			if v.Outcome != command.Done {
				r.succeedsOn(r.b, api.KindGuestDelete, deleteVM1)
			}
			assert.Subset(t, []string{vm1Record}, r.volumeNames())
			r.returns(r.a)
		}
		w.end()
		r.deleted()
	})
}

// A command that continues after an outage must not remove a guest that was rescued meanwhile.
func TestGuestDeleteSparesARescuedGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	w := r.mustAsk(r.a, api.KindGuestDelete, deleteVM1)
	require.NoError(t, r.kind(r.a, w.kind).Start(ctx, w.c))
	w.begun = true
	r.fails(r.a)
	_, err := r.b.Run("lvchange", "--deltag", model.TagIncomplete+w.c.Key, "vg_san/vm1")
	require.NoError(t, err)
	r.returns(r.a)
	assert.Contains(t, w.end().Reason, "may have been modified")
	r.runOnce(r.b)
	assert.Contains(t, w.end().Reason, "has been started on kvm-b")
	assert.True(t, r.exists("vg_san/vm1") && r.isDefined(r.a))
}
