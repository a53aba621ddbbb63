package guest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func vm1Image(h *cluster.Host) string { return filepath.Join(h.SavedDir(), "vm1.save") }

// saveVM1 is 'virsh managedsave vm1'.
func saveVM1(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	r.Save(h)
	require.NoError(r.T, h.Virt.Save(ctx, "vm1"))
}

// resumeVM1 is 'virsh start vm1' on the host with the image.
func resumeVM1(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	require.FileExists(r.T, vm1Image(h))
	r.StartOn(h)
	require.NoError(r.T, os.RemoveAll(vm1Image(h)))
}

func savedOn(r *rig.Rig, asked *cluster.Host) string { return r.Registration(asked).Run.SavedOn() }

func TestSavedGuestStartsNowhereElse(t *testing.T) {
	suite.Ordinary(t)
	for name, prepare := range map[string]func(t *testing.T) *rig.Rig{
		"registered":   func(t *testing.T) *rig.Rig { r, _ := rig.NewRegistered(t); return r },
		"unregistered": func(t *testing.T) *rig.Rig { return rig.New(t) },
	} {
		t.Run(name, func(t *testing.T) {
			r := prepare(t)
			r.StartOn(r.A)
			saveVM1(r, r.A)
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "it has a managed-save image on kvm-a")
			resumeVM1(r, r.A)

			saveVM1(r, r.A)
			require.NoError(t, os.Remove(vm1Image(r.A))) // virsh managedsave-remove
			r.StartOn(r.B)
		})
	}
}

func TestSavedGuestKeepsItsDisksFromOtherGuests(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	saveVM1(r, r.A)
	for _, h := range []*cluster.Host{r.A, r.B} {
		cluster.Define(t, h, "other", 7, cluster.Disk{Path: "vm1"})
		require.ErrorContains(t, h.Virt.Start(ctx, "other"),
			"guest vm1 has a managed-save image on kvm-a, which writing to vg_san/vm1 would invalidate")
	}
	resumeVM1(r, r.A)
}

func TestRecordFollowsTheImage(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.StartOn(r.B)
	require.NoError(t, r.B.Virt.Save(ctx, "vm1"))
	assert.Empty(t, savedOn(r, c), "'virsh save' leaves no managed-save image")

	r.StartOn(r.B)
	saveVM1(r, r.B)
	assert.Equal(t, "kvm-b", savedOn(r, c))
	r.B.QEMUs.FailNext.Store(true)
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "process exited while connecting to monitor")
	assert.Equal(t, "kvm-b", savedOn(r, c), "libvirt keeps the image if it cannot resume")

	r.Edit(r.A, 51)
	r.Sync()
	hasVersion(r, 51, r.B)
	assert.Equal(t, "kvm-b", savedOn(r, c))
	require.NoError(t, os.Remove(vm1Image(r.B)))
	r.Sync()
	assert.Empty(t, savedOn(r, c))
}

func TestSavedGuestIsRegisteredWithItsImage(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.B)
	saveVM1(r, r.B)
	r.Rejects(api.KindGuestRegister, rig.VM1Args, "run the command on kvm-b")
	r.SucceedsOn(r.B, api.KindGuestRegister, rig.VM1Args)
	assert.Equal(t, "kvm-b", savedOn(r, r.A))
	r.Rejects(api.KindGuestUnregister, rig.VM1Args, "has a managed-save image on kvm-b")
	r.SucceedsOn(r.B, api.KindGuestUnregister, rig.VM1Args)
	resumeVM1(r, r.B)
}

func TestHARestartsAGuestSavedAtShutdown(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{})
	r.A.GoingDown.Store(true)
	saveVM1(r, r.A)
	r.A.PowerCut()
	assert.Equal(t, "kvm-a", savedOn(r, c))
	other := r.Restarted()
	require.NoError(t, other.Virt.Shutdown(ctx, "vm1"))

	r.A.GoingDown.Store(false)
	r.A.Boot()
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "its managed-save image on kvm-a is outdated")
	r.Until("the image is removed", func() bool { return hostFileMissing(vm1Image(r.A)) })
	r.StartOn(r.A)
}

func hostFileMissing(path string) bool {
	_, err := os.Lstat(path)
	return os.IsNotExist(err)
}

func TestHAResumesIfNoOtherHostHasRestarted(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	r.A.GoingDown.Store(true)
	saveVM1(r, r.A)
	r.A.GoingDown.Store(false)
	r.A.PowerCut()
	r.A.Boot()
	r.Sync()
	require.FileExists(t, vm1Image(r.A))
	assert.Equal(t, r.A, r.Restarted())
}

func TestHALeavesASavedGuestAlone(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{})
	saveVM1(r, r.A)
	r.A.PowerCut()
	r.Supervise(4 * time.Minute)
	assert.Nil(t, r.RunningHost())
	assert.Equal(t, "kvm-a", savedOn(r, c))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "'virtlvm guest start vm1 --discard-saved'")
}

func TestGuestStartOfASavedGuest(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		r := rig.NewHostingRig(t)
		if registered {
			r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
		}
		r.StartOn(r.Third)
		saveVM1(r.Rig, r.Third)
		assert.Contains(t, r.Do(r.A, api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true}), "it keeps its managed-save image on kvm-c")
		assert.Regexp(t, "^refused: .*image on kvm-c.*--discard-saved", r.Do(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}))
		assert.Contains(t, r.Do(r.A, api.KindHostDrain, api.DrainArgs{Host: "kvm-c"}),
			"saved here, and can resume only after 'virtlvm host restore kvm-c': vm1")
		assert.Regexp(t, "^refused: .*it is drained.*--discard-saved", r.Do(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1"}))
		r.Do(r.A, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-c"})
		assert.Contains(t, r.Do(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1"}), "guest vm1 was started on kvm-c")

		require.NoError(t, os.RemoveAll(vm1Image(r.Third)))
		saveVM1(r.Rig, r.Third)
		assert.Equal(t, "guest vm1 was started on kvm-b; discarded its managed-save image on kvm-c",
			r.Do(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b", DiscardSaved: true}))
		assert.NoFileExists(t, vm1Image(r.Third))
	}
}

func TestReadersSpareTheImageOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	for name, fail := range map[string]func(*rig.Rig, *cluster.Host){
		"dead": failHost,
		"silent": func(r *rig.Rig, h *cluster.Host) {
			r.Cluster.Cut.Set(func(_, to, _ string) bool { return to == h.Name })
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, c := rig.NewRegistered(t)
			r.StartOn(c)
			saveVM1(r, c)
			r.Sync()
			fail(r, c)
			r.Rejects(api.KindVolumeCopy, rig.CopyArgs, "could not resume after kvm-a had locked the volume")
			_, err := r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1", Mode: "sh"}, "operator uid 0")
			require.ErrorContains(t, err, "--discard-saved")
		})
	}
}

func TestDiscardTheImageOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.PutFile(r.A, "/usr/bin/swtpm", "")
	r.SetMemory(r.A, 100)
	r.StartOn(c)
	saveVM1(r, c)
	r.Sync()
	c.PowerCut()
	r.Rejects(api.KindGuestStart, api.StartArgs{Guest: "vm1"}, "has a managed-save image on kvm-c, which does not respond")
	r.SucceedsOn(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a", DiscardSaved: true})
	c.Boot()
	r.Until("the image is removed", func() bool { return hostFileMissing(vm1Image(c)) })
	assert.Equal(t, r.A, r.RunningHost())
}
