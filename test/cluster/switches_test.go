package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

const (
	nextVolume = "vg_san/next"
	nextDevice = "/dev/" + nextVolume
	inDoubt    = "has the newest writes"
)

// withNextVolume activates a new volume on kvm-a with LVM alone.
func (r *rig) withNextVolume(tags ...string) {
	r.t.Helper()
	r.volume("vg_san", "next", rigSize)
	for _, tag := range tags {
		_, err := r.a.Run("lvchange", "--addtag", tag, nextVolume)
		require.NoError(r.t, err)
	}
	_, err := r.a.Run("lvchange", "-aey", nextVolume)
	require.NoError(r.t, err)
}

// switchRig runs the unregistered vm1 on kvm-a, beside nextVolume.
func switchRig(t *testing.T, tags ...string) *rig {
	t.Helper()
	r := newRig(t)
	r.startOn(r.a)
	r.withNextVolume(tags...)
	return r
}

func (r *rig) switching() bool {
	return strings.Contains(strings.Join(r.allTags("vg_san/vm1"), " "), model.TagSwitching)
}

func (r *rig) awaitSettled() {
	r.t.Helper()
	r.until("the switch from vg_san/vm1 is settled", func() bool { return !r.switching() })
}

// failUnseen lets libvirt do something on kvm-a that its daemon misses, and then lets that host die.
func (r *rig) failUnseen(operation func() error) {
	r.t.Helper()
	r.a.StopDaemon()
	require.NoError(r.t, operation())
	r.a.PowerCut()
	r.c.Advance(10 * time.Minute)
}

func (r *rig) failAfterPivot() {
	r.t.Helper()
	require.NoError(r.t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
	r.failUnseen(func() error { return r.a.Virt.Pivot(ctx, "vm1", "vda") })
}

func TestSwitchOfACopy(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]func(*testing.T, *rig){
		"pivoted": func(t *testing.T, r *rig) {
			require.NoError(t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
			require.NoError(t, r.a.Virt.Pivot(ctx, "vm1", "vda"))
			r.awaitSettled()
			assert.Contains(t, r.tags("vg_san/vm1"), model.TagSuperseded)
		},
		"aborted while the daemon is down": func(t *testing.T, r *rig) {
			r.a.StopDaemon()
			require.NoError(t, r.a.Virt.AbortCopy(ctx, "vm1", "vda"))
			r.a.StartDaemon()
			r.awaitSettled()
			assert.Empty(t, outdated(t, r.b))
		},
		"the guest stops": func(t *testing.T, r *rig) {
			require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
			r.startOn(r.b)
		},
		"the host fails and returns": func(t *testing.T, r *rig) {
			r.failAfterPivot()
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), inDoubt)
			_, err := r.b.Engine().Acquire(ctx, activation.Work{Key: "k"}, "vg_san/vm1", model.RoleReadOnly)
			require.ErrorContains(t, err, inDoubt, "no command copies or moves it")
			r.a.Boot()
			r.startOn(r.a)
			r.awaitSettled()
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), model.TagSuperseded)
		},
		"the host fails, and the source is chosen": func(t *testing.T, r *rig) {
			r.failAfterPivot()
			r.succeedsOn(r.b, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
			r.startOn(r.b)
			r.a.Boot()
			require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), nextVolume+" is outdated")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			require.NoError(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
			require.NoError(t, r.a.Engine().Settle(ctx, UUID(1)))
			require.True(t, r.switching())
			test(t, r)
		})
	}
}

func TestSwitchOfACommit(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
	require.NoError(t, r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice))
	define(t, r.b, "vm1", 1, Disk{Path: "next", Format: "qcow2"})
	require.NoError(t, r.a.Virt.BlockCommit(ctx, "vm1", "vda", 0))
	r.failAfterPivot()
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), inDoubt)
	define(t, r.b, "vm1", 1, Disk{Path: "vm1"})
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "virtlvm guest resolve")
	r.succeedsOn(r.b, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	r.startOn(r.b)
	assert.Equal(t, "next.superseded", outdated(t, r.b))
}

func TestSwitchOfAHotPlug(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	require.NoError(t, r.a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false))
	assert.Len(t, r.a.Engine().HoldsBy(UUID(1)), 2)
	r.awaitSettled()
	assert.Empty(t, outdated(t, r.b))
}

func TestSwitchThatNeverHappens(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	require.NoError(t, r.a.Virt.AskForImage(ctx, "vm1", nextDevice, false, func() {
		require.NoError(t, r.a.Engine().Settle(ctx, UUID(1)))
		assert.Len(t, r.a.Engine().HoldsBy(UUID(1)), 2, "libvirt may still use the image")
		assert.True(t, r.switching())
	}))
	r.awaitSettled()
	r.until("the image is given up", func() bool { return len(r.a.Engine().HoldsBy(UUID(1))) == 1 })
	assert.Equal(t, "ex", r.a.Mode("next"), "it is left as it was prepared")
}

func TestSwitchBetweenFileOverlays(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
	for _, file := range []string{"/srv/first overlay", "/srv/second"} {
		r.putFile(r.a, file, string(r.content(nextVolume)))
	}
	require.NoError(t, r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/first overlay"))
	former := hostFile(r.a, "/etc/libvirt/qemu/vm1.xml")
	require.NoError(t, r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/second"))
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	_, err := r.a.Virt.Define(ctx, []byte(former))
	require.NoError(t, err)
	require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "/srv/first overlay is outdated")
	r.succeedsOn(r.a, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
	r.startOn(r.a)
}

func TestSwitchOfASnapshotAtARestart(t *testing.T) {
	suite.Ordinary(t)
	for name, reused := range map[string]bool{"a new overlay is taken": false, "an earlier overlay proves nothing": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, _ := haRig(t, api.HAArgs{})
			r.withNextVolume()
			if reused {
				qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
			}
			require.NoError(t, r.a.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {
				qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
				r.a.PowerCut()
			}))
			if reused {
				r.supervise(4 * time.Minute)
				require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), inDoubt)
				r.succeedsOn(r.b, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: api.KeepStored})
				r.startOn(r.b)
				return
			}
			assert.Equal(t, [][]string{{nextVolume, "vg_san/vm1"}}, r.declared(r.restarted()))
			r.awaitSettled()
			assert.Equal(t, "vm1.frozen", outdated(t, r.b))
		})
	}
}

// Between the two, a host failure would leave nothing that names the new image.
func TestSwitchEndsAfterTheDefinitionIsStored(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	r.completes(api.KindGuestRegister, vm1Args)
	r.sync()
	require.NoError(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	require.NoError(t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
	require.NoError(t, r.a.Virt.Pivot(ctx, "vm1", "vda"))
	require.NoError(t, r.a.Engine().Settle(ctx, UUID(1)))
	require.False(t, r.switching())
	assert.Contains(t, r.registration(r.a).Definition.XML, nextDevice)
}

func TestSwitchIsRefused(t *testing.T) {
	suite.Ordinary(t)
	for tag, reason := range map[string]string{
		model.TagShared:           "template",
		model.TagFrozen:           "frozen",
		model.TagIncomplete + "k": "still writing",
		model.TagSwitching + "2":  inDoubt,
	} {
		t.Run(tag, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t, tag)
			require.ErrorContains(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"), reason)
			assert.False(t, r.switching())
			assert.Len(t, r.a.Engine().HoldsBy(UUID(1)), 1)
		})
	}
	t.Run("a commit into a template", func(t *testing.T) {
		t.Parallel()
		r := switchRig(t, model.TagShared)
		require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
		qcow2(t, r.c, "vm1", nextDevice, "raw")
		define(t, r.a, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
		r.startOn(r.a)
		require.ErrorContains(t, r.a.Virt.BlockCommit(ctx, "vm1", "vda", 0), nextVolume+" is a template")
	})
	t.Run("a commit into a snapshot, but not above it", func(t *testing.T) {
		m := newDiskModel(newRig(t), "raw")
		m.succeedsOn(m.a, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		m.startOn(m.a)
		require.ErrorContains(t, m.a.Virt.BlockCommit(ctx, "vm1", "vda", 0), "is part of a snapshot")
		m.withNextVolume()
		require.NoError(t, m.a.Virt.PushOverlay(ctx, "vm1", "vda", nextDevice))
		require.ErrorContains(t, m.a.Virt.BlockCommit(ctx, "vm1", "vda", 1), "is part of a snapshot")
		require.NoError(t, m.a.Virt.BlockCommit(ctx, "vm1", "vda", 0))
	})
}

func TestSwitchBarsAManualResume(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	d := r.deps(r.a.Daemon(), r.kill)
	_, err := d.Engine.Acquire(ctx, activation.Work{Key: "k", Guest: UUID(1)}, nextVolume, model.RoleMirror)
	require.NoError(t, err)
	require.NoError(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	assert.False(t, r.switching(), "a command records its own switch")
	require.NoError(t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
	s := deps.Switch{Virt: d.Virt, Gate: d.Engine, Guests: d.Guests, Log: d.Log, UUID: UUID(1), Paused: new(false)}
	s.Save = func(context.Context) error { return nil }
	require.ErrorIs(t, s.Run(ctx, []string{"vda"}, func(context.Context) error { return assert.AnError }), assert.AnError)
	require.ErrorContains(t, r.a.Virt.Resume(ctx, "vm1"), "while a command switches its disks")
	require.NoError(t, d.Engine.Settle(ctx, UUID(1)))
	require.NoError(t, d.Engine.ReleaseHolds(ctx, "k"))
	r.until("the bar has ended with its command", func() bool { return r.a.Virt.Resume(ctx, "vm1") == nil })
}

func TestSwitchOnAReturningHostIsOverruled(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{})
	r.c.WithoutGate()
	r.withNextVolume()
	require.NoError(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	r.failAfterPivot()
	survivor := r.restarted()
	r.a.Boot()
	r.until("the returning host has given way", func() bool { return r.declared(r.a)[0][0] == "vg_san/vm1" })
	assert.NotContains(t, r.registration(survivor).Definition.XML, nextDevice)
}

// A command that took the guest for unregistered would edit this host's definition, and cause a conflict.
func TestGuestIsRegisteredBeforeTheFirstScan(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.completes(api.KindGuestRegister, vm1Args)
	r.sync()
	r.a.PowerCut()
	r.a.Boot()
	assert.True(t, r.a.Node().UnwrappedDeps().Registered(UUID(1)))
	assert.False(t, r.a.Node().UnwrappedDeps().Registered(UUID(2)))
}

func TestOtherEditOnAReturningHostStands(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{})
	r.failUnseen(func() error {
		r.edit(r.a, 51)
		return nil
	})
	survivor := r.restarted()
	r.a.Boot()
	r.until("the edit is stored", func() bool { return strings.Contains(r.registration(survivor).Definition.XML, ">51<") })
}
