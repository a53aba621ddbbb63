package move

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// oneSetOfDisks checks either outcome of WithVolumes.
func oneSetOfDisks(r *rig.Rig, v command.Verdict, live bool) {
	r.T.Helper()
	home := r.A
	if v.Outcome == command.Done {
		home = r.B
		r.MigratedWithVolumes()
	} else {
		assert.False(r.T, r.Exists("vg_two/vm1"), v.Reason)
		assert.Empty(r.T, r.Tags("vg_san/vm1"))
	}
	assert.True(r.T, bytes.Equal(rig.Pattern()[4096:], r.Content("vg_san/vm1")[4096:])) // the guest writes the first sectors
	if !live {
		require.NoError(r.T, home.Virt.Start(ctx, "vm1"))
	}
	for _, h := range r.Cluster.Hosts {
		active, _ := h.Virt.Active("vm1")
		assert.Equal(r.T, h == home, active, v.Reason)
		assert.Empty(r.T, h.Engine().Holding())
	}
}

func liveAndCold(t *testing.T, test func(t *testing.T, live bool, prepare func(*rig.Rig))) {
	t.Helper()
	t.Run("live", func(t *testing.T) { t.Parallel(); test(t, true, (*rig.Rig).StartVM1) })
	t.Run("cold", func(t *testing.T) { t.Parallel(); test(t, false, func(*rig.Rig) {}) })
}

func TestStorageMigrationCrashes(t *testing.T) {
	suite.Sweep(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig.Rig)) {
		rig.EachCrash(t, prepare, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).End()
			assert.True(t, v.Outcome == command.Done || r.Kill.Hit != "", v.Reason)
			oneSetOfDisks(r, v, live)
		})
	})
}

func TestStorageMigrationCancelled(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig.Rig)) {
		for steps := range 4 {
			r := rig.New(t)
			prepare(r)
			w := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
			w.Tries(steps)
			w.Cancel("by the operator")
			v := w.End()
			assert.True(t, v.Outcome == command.NotDone || steps == 3, v.Reason)
			oneSetOfDisks(r, v, live)
		}
	})
}

func TestStorageMigrationFailsInLibvirt(t *testing.T) {
	suite.Ordinary(t)
	for _, at := range []fakevirt.Step{fakevirt.StepMigrateHook, fakevirt.StepLaunched, fakevirt.StepPerformed} {
		r := rig.New(t)
		r.StartVM1()
		r.Step = func(s fakevirt.Step) error { return map[fakevirt.Step]error{at: fakevirt.ErrAborted}[s] }
		v := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).End()
		assert.Contains(t, v.Reason, "canceled by client")
		oneSetOfDisks(r, v, true)
	}
}

// If the guest has run on both sets of disks, neither is removed until the administrator has chosen.
func TestStorageMigrationKeepsDivergedDisks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Cluster.WithoutGate()
	r.StartVM1()
	r.Step = func(s fakevirt.Step) error {
		return map[fakevirt.Step]error{fakevirt.StepSwitched: fakevirt.ErrReplyLost}[s]
	}
	w := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
	w.Tries(3)
	r.Jobs["kvm-a"].Wait()
	assert.Equal(t, command.NotYet, w.Tries(1).Outcome)
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	assert.Contains(t, w.Tries(1).Reason, "may have run on both")
	assert.True(t, r.Exists("vg_two/vm1"))
	require.NoError(t, r.B.Virt.UndefineStopped(ctx, "vm1"))
	oneSetOfDisks(r, w.End(), true)
}

func TestStorageMigrationDestinationDies(t *testing.T) {
	suite.Ordinary(t)
	for _, steps := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			r := rig.New(t)
			resume, _ := rig.MidMigration(r)
			w := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
			w.Tries(steps)
			time.Sleep(time.Second)
			r.B.PowerCut()
			resume()
			var v command.Verdict
			for i := 0; i < 10 && v.Outcome != command.NotDone; i++ {
				time.Sleep(time.Minute)
				v = w.Tries(1)
			}
			assert.Contains(t, v.Reason, "marked as incomplete may remain on kvm-b: vg_two/vm1")
			assert.Equal(t, "ex", r.A.Mode("vm1"))
		})
	}
}

func TestStorageMigrationHandsOverSharedDisks(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig.Rig)) {
		r := rig.New(t)
		r.AddVolume("vg_san", "data", rig.Size)
		_, err := r.A.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"}))
		require.NoError(t, err)
		prepare(r)
		v := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).End()
		assert.Contains(t, v.Reason, "both hosts have access: vdb")
		oneSetOfDisks(r, v, live)
		assert.False(t, r.Exists("vg_two/data"))
		assert.Eventually(t, func() bool {
			return r.B.Mode("data") == "ex" && r.B.LVM.LockMode("vg_two", "vm1") == "ex"
		}, time.Minute, 5*time.Millisecond)
	})
}

func TestStorageMigrationCopiesTemplateOnce(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "base", rig.Size)
	for i, want := range []string{"was copied to vg_two/base", "was reused", "already exists and differs"} {
		require.NoError(t, os.WriteFile(r.Data("vg_san/base"), append(rig.Pattern()[1:], byte(i/2)), 0o600))
		args := rig.WithVolumes
		args.Guest = fmt.Sprint("reader", i)
		_, err := r.A.Virt.Define(ctx, cluster.XML(args.Guest, cluster.UUID(2+i), cluster.Disk{Path: "base", Extra: "<readonly/>"}))
		require.NoError(t, err)
		assert.Contains(t, r.MustAsk(r.A, api.KindGuestMove, args).End().Reason, want)
		assert.True(t, bytes.Equal(append(rig.Pattern()[1:], 0), r.Content("vg_two/base")))
		assert.Contains(t, r.Tags("vg_two/base"), model.TagShared)
		assert.Empty(t, r.Tags("vg_san/base"))
	}
}

func TestStorageMigrationToDirectory(t *testing.T) {
	suite.Ordinary(t)
	r, args := rig.New(t), rig.WithVolumes
	args.ToVG, args.ToDir = "", t.TempDir()
	files := func() []string { all, _ := filepath.Glob(args.ToDir + "/*"); return all }
	w := r.MustAsk(r.A, api.KindGuestMove, args)
	w.Tries(2)
	assert.NotEmpty(t, files())
	w.Cancel("by the operator")
	assert.Equal(t, command.NotDone, w.End().Outcome)
	assert.Empty(t, files())

	r.Completes(api.KindGuestMove, args)
	require.Equal(t, []string{args.ToDir + "/vm1.raw"}, files())
	data, err := os.ReadFile(files()[0])
	require.NoError(t, err)
	assert.True(t, bytes.Equal(rig.Pattern(), data))
}

func TestStorageMigrationRefusals(t *testing.T) {
	suite.Ordinary(t)
	for want, change := range map[string]func(*rig.Rig, *api.GuestMoveArgs){
		"upgrade virtlvm on kvm-b":  func(r *rig.Rig, _ *api.GuestMoveArgs) { r.B.Release.Set(cluster.RefusedRelease) },
		"vg_two/vm1 already exists": func(r *rig.Rig, _ *api.GuestMoveArgs) { r.AddVolume("vg_two", "vm1", rig.Size) },
		"vg_san/vm1 already exists": func(_ *rig.Rig, a *api.GuestMoveArgs) { a.ToVG = "vg_san" },
		"vg_none":                   func(_ *rig.Rig, a *api.GuestMoveArgs) { a.ToVG, a.Disks = "vg_none", nil },
		"has no disk vdz":           func(_ *rig.Rig, a *api.GuestMoveArgs) { a.Disks = []string{"vdz"} },
		"only root":                 func(_ *rig.Rig, a *api.GuestMoveArgs) { a.ToVG, a.ToDir = "", "/srv/images" },
		"is a disk of guest other": func(r *rig.Rig, _ *api.GuestMoveArgs) {
			_, err := r.B.Virt.Define(ctx, cluster.XML("other", cluster.UUID(2), cluster.Disk{Path: "vm1"}))
			require.NoError(t, err)
		},
	} {
		r, args := rig.New(t), rig.WithVolumes
		change(r, &args)
		_, err := r.Ask(r.A, api.KindGuestMove, args)
		assert.ErrorContains(t, err, want)
	}
}

func TestStorageMigrationAcquiresUndeclaredTemplate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	r.AddVolume("vg_san", "base", rig.Size)
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", "-u", "-F", "raw", "-b", "/dev/vg_san/base", r.Data("vg_san/vm1"), "4M")
	require.NoError(t, os.Truncate(r.Data("vg_san/vm1"), rig.Size))
	_, err := r.A.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1", Format: "qcow2"}))
	require.NoError(t, err)
	r.StartVM1()
	r.Completes(api.KindGuestMove, rig.WithVolumes)
	assert.Equal(t, "sh", r.B.Mode("base"))
	assert.False(t, r.Exists("vg_two/base"))
}

// Neither host sees the other's volume group, or is in its lockspace.
func TestStorageMigrationWithoutSharedStorage(t *testing.T) {
	suite.Ordinary(t)
	liveAndCold(t, func(t *testing.T, live bool, prepare func(*rig.Rig)) {
		r, args := rig.New(t), rig.WithVolumes
		args.Disks = nil
		require.NoError(t, r.B.Virt.UndefineStopped(ctx, "vm1"))
		for h, vg := range map[*cluster.Host]string{r.A: "vg_two", r.B: "vg_san"} {
			h.StopDaemon()
			require.NoError(t, h.LVM.LockStop(vg))
			rig.Unseen(t, r.Cluster, h.Name, vg)
			h.StartDaemon()
		}
		prepare(r)
		r.Completes(api.KindGuestMove, args)
		if !live {
			require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
		}
		assert.Eventually(t, func() bool {
			return r.B.LVM.LockMode("vg_two", "vm1") == "ex" && r.A.Mode("vm1") == "un"
		}, cluster.Patience, 5*time.Millisecond)
		require.NoError(t, errors.Join(r.Cluster.SAN.ClearFaults(), r.B.LVM.LockStart("vg_san")))
		r.MigratedWithVolumes()
	})
}

// vm1InLocalFile is VM1InFile for a file that kvm-b cannot access.
func vm1InLocalFile(r *rig.Rig, name string) string {
	path := r.T.TempDir() + "/" + name
	for _, file := range []string{path, r.A.Dir + path} { // commands use the real path, and the fakes that of the host
		require.NoError(r.T, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, rig.Pattern(), 0o600)))
	}
	r.RedefineVM1(cluster.Disk{Path: path})
	return path
}

func TestStorageMigrationOfAFileCrashes(t *testing.T) {
	suite.Sweep(t)
	liveAndCold(t, func(t *testing.T, _ bool, prepare func(*rig.Rig)) {
		var path string
		rig.EachCrash(t, func(r *rig.Rig) { path = vm1InLocalFile(r, "vm1.raw"); prepare(r) }, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).End()
			moved := v.Outcome == command.Done
			require.True(t, moved || r.Kill.Hit != "", v.Reason)
			assert.Equal(t, !moved, r.IsDefined(r.A))
			require.Equal(t, moved, r.Exists("vg_two/vm1"), v.Reason)
			if moved {
				path += ".superseded-kvm-a-7"
				assert.True(t, bytes.Equal(rig.Pattern()[4096:], r.Content("vg_two/vm1")[4096:]))
				assert.NotContains(t, fmt.Sprint(r.Tags("vg_two/vm1")), model.TagIncomplete)
			}
			assert.FileExists(t, path)
		})
	})
}

// No lock keeps a guest from starting from a file between the last check and the removal of its definition.
func TestStorageMigrationOfAFileWrittenAtTheSwitch(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	path := vm1InLocalFile(r, "vm1.raw")
	r.BeforeUndefine = func() { require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0))) }
	v := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "was modified")
	assert.FileExists(t, path)
	assert.Contains(t, fmt.Sprint(r.Tags("vg_two/vm1")), model.TagIncomplete)
}

// The name of a template's copy must not depend on the guest.
func TestStorageMigrationCopiesTemplateFileOnce(t *testing.T) {
	suite.Ordinary(t)
	for file, volume := range map[string]string{
		"base.img": "base", "Debian 13 (amd64).raw": "image-Debian_13_amd64_", "snapshot.raw": "image-snapshot",
	} {
		r := rig.New(t)
		base := vm1InLocalFile(r, file)
		for i, want := range []string{"was copied to vg_two/" + volume, "vg_two/" + volume + " is identical"} {
			args := rig.WithVolumes
			args.Guest = fmt.Sprint("reader", i)
			cluster.Define(t, r.A, args.Guest, 2+i, cluster.Disk{Path: base, Extra: "<readonly/>"})
			assert.Contains(t, r.Completes(api.KindGuestMove, args), want)
		}
	}
}
