package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// oneSetOfDisks checks either outcome of withVolumes.
func (r *rig) oneSetOfDisks(v command.Verdict, live bool) {
	r.t.Helper()
	home := r.a
	if v.Outcome == command.Done {
		home = r.b
		r.migratedWithVolumes()
	} else {
		assert.False(r.t, r.exists("vg_two/vm1"), v.Reason)
		assert.Empty(r.t, r.tags("vg_san/vm1"))
	}
	assert.True(r.t, bytes.Equal(pattern()[4096:], r.content("vg_san/vm1")[4096:])) // the guest writes the first sectors
	if !live {
		require.NoError(r.t, home.Virt.Start(ctx, "vm1"))
	}
	for _, h := range r.c.Hosts {
		active, _ := h.Virt.Active("vm1")
		assert.Equal(r.t, h == home, active, v.Reason)
		assert.Empty(r.t, h.Engine().Holding())
	}
}

func liveAndCold(t *testing.T, test func(t *testing.T, live bool, prepare func(*rig))) {
	t.Helper()
	t.Run("live", func(t *testing.T) { t.Parallel(); test(t, true, (*rig).startVM1) })
	t.Run("cold", func(t *testing.T) { t.Parallel(); test(t, false, func(*rig) {}) })
}

func TestStorageMigrationCrashes(t *testing.T) {
	suite.Sweep(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig)) {
		eachCrash(t, prepare, func(t *testing.T, r *rig) {
			v := r.mustAsk(r.a, api.KindGuestMove, withVolumes).end()
			assert.True(t, v.Outcome == command.Done || r.kill.hit != "", v.Reason)
			r.oneSetOfDisks(v, live)
		})
	})
}

func TestStorageMigrationCancelled(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig)) {
		for steps := range 4 {
			r := newRig(t)
			prepare(r)
			w := r.mustAsk(r.a, api.KindGuestMove, withVolumes)
			w.tries(steps)
			w.cancel("by the operator")
			v := w.end()
			assert.True(t, v.Outcome == command.NotDone || steps == 3, v.Reason)
			r.oneSetOfDisks(v, live)
		}
	})
}

func TestStorageMigrationFailsInLibvirt(t *testing.T) {
	suite.Ordinary(t)
	for _, at := range []fakevirt.Step{fakevirt.StepMigrateHook, fakevirt.StepLaunched, fakevirt.StepPerformed} {
		r := newRig(t)
		r.startVM1()
		r.step = func(s fakevirt.Step) error { return map[fakevirt.Step]error{at: fakevirt.ErrAborted}[s] }
		v := r.mustAsk(r.a, api.KindGuestMove, withVolumes).end()
		assert.Contains(t, v.Reason, "canceled by client")
		r.oneSetOfDisks(v, true)
	}
}

// If the guest has run on both sets of disks, neither is removed until the administrator has chosen.
func TestStorageMigrationKeepsDivergedDisks(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.c.WithoutGate()
	r.startVM1()
	r.step = func(s fakevirt.Step) error {
		return map[fakevirt.Step]error{fakevirt.StepSwitched: fakevirt.ErrReplyLost}[s]
	}
	w := r.mustAsk(r.a, api.KindGuestMove, withVolumes)
	w.tries(3)
	r.jobs["kvm-a"].Wait()
	assert.Equal(t, command.NotYet, w.tries(1).Outcome)
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	assert.Contains(t, w.tries(1).Reason, "may have run on both")
	assert.True(t, r.exists("vg_two/vm1"))
	require.NoError(t, r.b.Virt.UndefineStopped(ctx, "vm1"))
	r.oneSetOfDisks(w.end(), true)
}

func TestStorageMigrationDestinationDies(t *testing.T) {
	suite.Ordinary(t)
	for _, steps := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			resume, _ := midMigration(r)
			w := r.mustAsk(r.a, api.KindGuestMove, withVolumes)
			w.tries(steps)
			time.Sleep(time.Second)
			r.b.PowerCut()
			resume()
			var v command.Verdict
			for i := 0; i < 10 && v.Outcome != command.NotDone; i++ {
				time.Sleep(time.Minute)
				v = w.tries(1)
			}
			assert.Contains(t, v.Reason, "marked as incomplete may remain on kvm-b: vg_two/vm1")
			assert.Equal(t, "ex", r.a.Mode("vm1"))
		})
	}
}

func TestStorageMigrationHandsOverSharedDisks(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig)) {
		r := newRig(t)
		r.volume("vg_san", "data", rigSize)
		_, err := r.a.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "data"}))
		require.NoError(t, err)
		prepare(r)
		v := r.mustAsk(r.a, api.KindGuestMove, withVolumes).end()
		assert.Contains(t, v.Reason, "both hosts have access: vdb")
		r.oneSetOfDisks(v, live)
		assert.False(t, r.exists("vg_two/data"))
		assert.Eventually(t, func() bool { return r.b.Mode("data") == "ex" && r.b.LVM.LockMode("vg_two", "vm1") == "ex" }, time.Minute, 5*time.Millisecond)
	})
}

func TestStorageMigrationCopiesTemplateOnce(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "base", rigSize)
	for i, want := range []string{"was copied to vg_two/base", "was reused", "already exists and differs"} {
		require.NoError(t, os.WriteFile(r.data("vg_san/base"), append(pattern()[1:], byte(i/2)), 0o600))
		args := withVolumes
		args.Guest = fmt.Sprint("reader", i)
		_, err := r.a.Virt.Define(ctx, XML(args.Guest, UUID(2+i), Disk{Path: "base", Extra: "<readonly/>"}))
		require.NoError(t, err)
		assert.Contains(t, r.mustAsk(r.a, api.KindGuestMove, args).end().Reason, want)
		assert.True(t, bytes.Equal(append(pattern()[1:], 0), r.content("vg_two/base")))
		assert.Contains(t, r.tags("vg_two/base"), model.TagShared)
		assert.Empty(t, r.tags("vg_san/base"))
	}
}

func TestStorageMigrationToDirectory(t *testing.T) {
	suite.Ordinary(t)
	r, args := newRig(t), withVolumes
	args.ToVG, args.ToDir = "", t.TempDir()
	files := func() []string { all, _ := filepath.Glob(args.ToDir + "/*"); return all }
	w := r.mustAsk(r.a, api.KindGuestMove, args)
	w.tries(2)
	assert.NotEmpty(t, files())
	w.cancel("by the operator")
	assert.Equal(t, command.NotDone, w.end().Outcome)
	assert.Empty(t, files())

	r.completes(api.KindGuestMove, args)
	require.Equal(t, []string{args.ToDir + "/vm1.raw"}, files())
	data, err := os.ReadFile(files()[0])
	require.NoError(t, err)
	assert.True(t, bytes.Equal(pattern(), data))
}

func TestStorageMigrationRefusals(t *testing.T) {
	suite.Ordinary(t)
	for want, change := range map[string]func(*rig, *api.GuestMoveArgs){
		"lacks the feature thin-volumes": func(r *rig, _ *api.GuestMoveArgs) { r.b.release.Set(firstRelease) },
		"vg_two/vm1 already exists":      func(r *rig, _ *api.GuestMoveArgs) { r.volume("vg_two", "vm1", rigSize) },
		"vg_san/vm1 already exists":      func(_ *rig, a *api.GuestMoveArgs) { a.ToVG = "vg_san" },
		"vg_none":                        func(_ *rig, a *api.GuestMoveArgs) { a.ToVG, a.Disks = "vg_none", nil },
		"has no disk vdz":                func(_ *rig, a *api.GuestMoveArgs) { a.Disks = []string{"vdz"} },
		"only root":                      func(_ *rig, a *api.GuestMoveArgs) { a.ToVG, a.ToDir = "", "/srv/images" },
		"is a disk of guest other": func(r *rig, _ *api.GuestMoveArgs) {
			_, err := r.b.Virt.Define(ctx, XML("other", UUID(2), Disk{Path: "vm1"}))
			require.NoError(t, err)
		},
	} {
		r, args := newRig(t), withVolumes
		change(r, &args)
		_, err := r.ask(r.a, api.KindGuestMove, args)
		assert.ErrorContains(t, err, want)
	}
}

func TestStorageMigrationAcquiresUndeclaredTemplate(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	r.volume("vg_san", "base", rigSize)
	qemuTool(t, "qemu-img", "create", "-f", "qcow2", "-u", "-F", "raw", "-b", "/dev/vg_san/base", r.data("vg_san/vm1"), "4M")
	require.NoError(t, os.Truncate(r.data("vg_san/vm1"), rigSize))
	_, err := r.a.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1", Format: "qcow2"}))
	require.NoError(t, err)
	r.startVM1()
	r.completes(api.KindGuestMove, withVolumes)
	assert.Equal(t, "sh", r.b.Mode("base"))
	assert.False(t, r.exists("vg_two/base"))
}

// Neither host sees the other's volume group, or is in its lockspace.
func TestStorageMigrationWithoutSharedStorage(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig)) {
		r, args := newRig(t), withVolumes
		args.Disks = nil
		require.NoError(t, r.b.Virt.UndefineStopped(ctx, "vm1"))
		for h, vg := range map[*Host]string{r.a: "vg_two", r.b: "vg_san"} {
			h.StopDaemon()
			require.NoError(t, h.LVM.LockStop(vg))
			unseen(t, r.c, h.Name, vg)
			h.StartDaemon()
		}
		prepare(r)
		r.completes(api.KindGuestMove, args)
		if !live {
			require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
		}
		assert.Eventually(t, func() bool { return r.b.LVM.LockMode("vg_two", "vm1") == "ex" && r.a.Mode("vm1") == "un" }, patience, 5*time.Millisecond)
		require.NoError(t, errors.Join(r.c.SAN.ClearFaults(), r.b.LVM.LockStart("vg_san")))
		r.migratedWithVolumes()
	})
}

// vm1InLocalFile is vm1InFile for a file that kvm-b cannot access.
func (r *rig) vm1InLocalFile(name string) string {
	path := r.t.TempDir() + "/" + name
	for _, file := range []string{path, r.a.dir + path} { // commands use the real path, and the fakes that of the host
		require.NoError(r.t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, pattern(), 0o600)))
	}
	r.redefineVM1(Disk{Path: path})
	return path
}

func TestStorageMigrationOfAFileCrashes(t *testing.T) {
	suite.Sweep(t)
	liveAndCold(t, func(t *testing.T, _ bool, prepare func(*rig)) {
		var path string
		eachCrash(t, func(r *rig) { path = r.vm1InLocalFile("vm1.raw"); prepare(r) }, func(t *testing.T, r *rig) {
			v := r.mustAsk(r.a, api.KindGuestMove, withVolumes).end()
			moved := v.Outcome == command.Done
			require.True(t, moved || r.kill.hit != "", v.Reason)
			assert.Equal(t, !moved, r.isDefined(r.a))
			require.Equal(t, moved, r.exists("vg_two/vm1"), v.Reason)
			if moved {
				path += ".superseded-kvm-a-7"
				assert.True(t, bytes.Equal(pattern()[4096:], r.content("vg_two/vm1")[4096:]))
				assert.NotContains(t, fmt.Sprint(r.tags("vg_two/vm1")), model.TagIncomplete)
			}
			assert.FileExists(t, path)
		})
	})
}

// No lock keeps a guest from starting from a file between the last check and the removal of its definition.
func TestStorageMigrationOfAFileWrittenAtTheSwitch(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	path := r.vm1InLocalFile("vm1.raw")
	r.beforeUndefine = func() { require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0))) }
	v := r.mustAsk(r.a, api.KindGuestMove, withVolumes).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "was modified")
	assert.FileExists(t, path)
	assert.Contains(t, fmt.Sprint(r.tags("vg_two/vm1")), model.TagIncomplete)
}

// The name of a template's copy must not depend on the guest.
func TestStorageMigrationCopiesTemplateFileOnce(t *testing.T) {
	suite.Ordinary(t)
	for file, volume := range map[string]string{"base.img": "base", "Debian 13 (amd64).raw": "image-Debian_13_amd64_", "snapshot.raw": "image-snapshot"} {
		r := newRig(t)
		base := r.vm1InLocalFile(file)
		for i, want := range []string{"was copied to vg_two/" + volume, "vg_two/" + volume + " is identical"} {
			args := withVolumes
			args.Guest = fmt.Sprint("reader", i)
			define(t, r.a, args.Guest, 2+i, Disk{Path: base, Extra: "<readonly/>"})
			assert.Contains(t, r.completes(api.KindGuestMove, args), want)
		}
	}
}
