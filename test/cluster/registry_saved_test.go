package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

func vm1Image(h *Host) string { return filepath.Join(h.savedDir(), "vm1.save") }

// saveVM1 is 'virsh managedsave vm1'.
func (r *rig) saveVM1(h *Host) {
	r.t.Helper()
	r.save(h)
	require.NoError(r.t, h.Virt.Save(ctx, "vm1"))
}

// resumeVM1 is 'virsh start vm1' on the host with the image.
func (r *rig) resumeVM1(h *Host) {
	r.t.Helper()
	require.FileExists(r.t, vm1Image(h))
	r.startOn(h)
	require.NoError(r.t, os.RemoveAll(vm1Image(h)))
}

func (r *rig) savedOn(asked *Host) string { return r.registration(asked).Run.SavedOn() }

func TestSavedGuestStartsNowhereElse(t *testing.T) {
	suite.Ordinary(t)
	for name, prepare := range map[string]func(t *testing.T) *rig{
		"registered":   func(t *testing.T) *rig { r, _ := registeredRig(t); return r },
		"unregistered": func(t *testing.T) *rig { return newRig(t) },
		"older release": func(t *testing.T) *rig {
			r := newRig(t)
			r.a.release.Set(firstRelease)
			return r
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := prepare(t)
			r.startOn(r.a)
			r.saveVM1(r.a)
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "it has a managed-save image on kvm-a")
			r.resumeVM1(r.a)

			r.saveVM1(r.a)
			require.NoError(t, os.Remove(vm1Image(r.a))) // virsh managedsave-remove
			r.startOn(r.b)
		})
	}
}

func TestSavedGuestKeepsItsDisksFromOtherGuests(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.a)
	r.saveVM1(r.a)
	for _, h := range []*Host{r.a, r.b} {
		define(t, h, "other", 7, Disk{Path: "vm1"})
		require.ErrorContains(t, h.Virt.Start(ctx, "other"), "guest vm1 has a managed-save image on kvm-a, which writing to vg_san/vm1 would invalidate")
	}
	r.resumeVM1(r.a)
}

func TestRecordFollowsTheImage(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.startOn(r.b)
	require.NoError(t, r.b.Virt.Save(ctx, "vm1"))
	assert.Empty(t, r.savedOn(c), "'virsh save' leaves no managed-save image")

	r.startOn(r.b)
	r.saveVM1(r.b)
	assert.Equal(t, "kvm-b", r.savedOn(c))
	r.b.qemus.FailNext.Store(true)
	require.Error(t, r.b.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "kvm-b", r.savedOn(c), "libvirt keeps the image if it cannot resume")

	r.edit(r.a, 51)
	r.sync()
	r.hasVersion(51, r.b)
	assert.Equal(t, "kvm-b", r.savedOn(c))
	require.NoError(t, os.Remove(vm1Image(r.b)))
	r.sync()
	assert.Empty(t, r.savedOn(c))
}

func TestSavedGuestIsRegisteredWithItsImage(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.b)
	r.saveVM1(r.b)
	r.rejects(api.KindGuestRegister, vm1Args, "run the command on kvm-b")
	r.succeedsOn(r.b, api.KindGuestRegister, vm1Args)
	assert.Equal(t, "kvm-b", r.savedOn(r.a))
	r.rejects(api.KindGuestUnregister, vm1Args, "has a managed-save image on kvm-b")
	r.succeedsOn(r.b, api.KindGuestUnregister, vm1Args)
	r.resumeVM1(r.b)
}

func TestHARestartsAGuestSavedAtShutdown(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{})
	r.a.goingDown.Store(true)
	r.saveVM1(r.a)
	r.a.PowerCut()
	assert.Equal(t, "kvm-a", r.savedOn(c))
	other := r.restarted()
	require.NoError(t, other.Virt.Shutdown(ctx, "vm1"))

	r.a.goingDown.Store(false)
	r.a.Boot()
	require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "its managed-save image on kvm-a is outdated")
	r.until("the image is removed", func() bool { return hostFileMissing(vm1Image(r.a)) })
	r.startOn(r.a)
}

func hostFileMissing(path string) bool {
	_, err := os.Lstat(path)
	return os.IsNotExist(err)
}

func TestHAResumesIfNoOtherHostHasRestarted(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	r.a.goingDown.Store(true)
	r.saveVM1(r.a)
	r.a.goingDown.Store(false)
	r.a.PowerCut()
	r.a.Boot()
	r.sync()
	require.FileExists(t, vm1Image(r.a))
	assert.Equal(t, r.a, r.restarted())
}

func TestHALeavesASavedGuestAlone(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{})
	r.saveVM1(r.a)
	r.a.PowerCut()
	r.supervise(4 * time.Minute)
	assert.Nil(t, r.runner())
	assert.Equal(t, "kvm-a", r.savedOn(c))
	require.ErrorContains(t, c.Virt.Start(ctx, "vm1"), "'virtlvm guest start vm1 --discard-saved'")
}

func TestGuestStartOfASavedGuest(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		r := newHostingRig(t)
		if registered {
			r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
		}
		r.startOn(r.third)
		r.saveVM1(r.third)
		assert.Contains(t, r.do(r.a, api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true}), "it keeps its managed-save image on kvm-c")
		assert.Regexp(t, "^refused: .*image on kvm-c.*--discard-saved", r.do(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}))
		assert.Contains(t, r.do(r.a, api.KindHostDrain, api.DrainArgs{Host: "kvm-c"}), "saved here, and can resume only after 'virtlvm host restore': vm1")
		assert.Regexp(t, "^refused: .*it is drained.*--discard-saved", r.do(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1"}))
		r.do(r.a, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-c"})
		assert.Contains(t, r.do(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1"}), "guest vm1 was started on kvm-c")

		require.NoError(t, os.RemoveAll(vm1Image(r.third)))
		r.saveVM1(r.third)
		assert.Equal(t, "guest vm1 was started on kvm-b; discarded its managed-save image on kvm-c",
			r.do(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b", DiscardSaved: true}))
		assert.NoFileExists(t, vm1Image(r.third))
	}
}

func TestReadersSpareTheImageOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	for name, fail := range map[string]func(*rig, *Host){
		"dead":   (*rig).fails,
		"silent": func(r *rig, h *Host) { r.c.Cut.Set(func(_, to, _ string) bool { return to == h.Name }) },
	} {
		t.Run(name, func(t *testing.T) {
			r, c := registeredRig(t)
			r.startOn(c)
			r.saveVM1(c)
			r.sync()
			fail(r, c)
			r.rejects(api.KindVolumeCopy, copyArgs, "could not resume after kvm-a had locked the volume")
			_, err := r.a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1", Mode: "sh"}, "operator uid 0")
			require.ErrorContains(t, err, "--discard-saved")
		})
	}
}

func TestDiscardTheImageOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.putFile(r.a, "/usr/bin/swtpm", "")
	r.setMemory(r.a, 100)
	r.startOn(c)
	r.saveVM1(c)
	r.sync()
	c.PowerCut()
	r.rejects(api.KindGuestStart, api.StartArgs{Guest: "vm1"}, "has a managed-save image on kvm-c, which does not respond")
	r.succeedsOn(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a", DiscardSaved: true})
	c.Boot()
	r.until("the image is removed", func() bool { return hostFileMissing(vm1Image(c)) })
	assert.Equal(t, r.a, r.runner())
}
