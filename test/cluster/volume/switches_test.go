package volume

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

const (
	nextVolume = "vg_san/next"
	nextDevice = "/dev/" + nextVolume
	inDoubt    = "has the newest writes"
)

// withNextVolume activates a new volume on kvm-a with LVM alone.
func withNextVolume(r *rig.Rig, tags ...string) {
	r.T.Helper()
	r.AddVolume("vg_san", "next", rig.Size)
	for _, tag := range tags {
		_, err := r.A.Run("lvchange", "--addtag", tag, nextVolume)
		require.NoError(r.T, err)
	}
	_, err := r.A.Run("lvchange", "-aey", nextVolume)
	require.NoError(r.T, err)
}

// switchRig runs the unregistered vm1 on kvm-a, beside nextVolume.
func switchRig(t *testing.T, tags ...string) *rig.Rig {
	t.Helper()
	r := rig.New(t)
	r.StartOn(r.A)
	withNextVolume(r, tags...)
	return r
}

func switching(r *rig.Rig) bool {
	return strings.Contains(strings.Join(r.AllTags("vg_san/vm1"), " "), model.TagSwitching)
}

func awaitSwitchSettled(r *rig.Rig) {
	r.T.Helper()
	r.Until("the switch from vg_san/vm1 is settled", func() bool { return !switching(r) })
}

// failUnseen lets libvirt do something on kvm-a that its daemon misses, and then lets that host die.
func failUnseen(r *rig.Rig, operation func() error) {
	r.T.Helper()
	r.A.StopDaemon()
	require.NoError(r.T, operation())
	r.A.PowerCut()
	r.Cluster.Advance(10 * time.Minute)
}

func failAfterPivot(r *rig.Rig) {
	r.T.Helper()
	require.NoError(r.T, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
	failUnseen(r, func() error { return r.A.Virt.Pivot(ctx, "vm1", "vda") })
}

func TestSwitchOfACopy(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]func(*testing.T, *rig.Rig){
		"pivoted": func(t *testing.T, r *rig.Rig) {
			require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
			require.NoError(t, r.A.Virt.Pivot(ctx, "vm1", "vda"))
			awaitSwitchSettled(r)
			assert.Contains(t, r.Tags("vg_san/vm1"), model.TagSuperseded)
		},
		"aborted while the daemon is down": func(t *testing.T, r *rig.Rig) {
			r.A.StopDaemon()
			require.NoError(t, r.A.Virt.AbortCopy(ctx, "vm1", "vda"))
			r.A.StartDaemon()
			awaitSwitchSettled(r)
			assert.Empty(t, outdated(t, r.B))
		},
		// An exiting QEMU has released its image locks, so it looks like one that has never used the copy.
		"aborted while QEMU does not answer": func(t *testing.T, r *rig.Rig) {
			r.A.Frozen.Store(cluster.UUID(1), time.Now())
			require.NoError(t, r.A.Virt.AbortCopy(ctx, "vm1", "vda"))
			r.Until("the daemon has retried or given up", func() bool { return r.A.UnansweredPings.Load() > 1 || !switching(r) })
			require.True(t, switching(r))
			r.A.Frozen.Clear()
			awaitSwitchSettled(r)
			assert.Empty(t, outdated(t, r.B))
		},
		"the guest stops": func(t *testing.T, r *rig.Rig) {
			require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
			r.StartOn(r.B)
		},
		"the host fails and returns": func(t *testing.T, r *rig.Rig) {
			failAfterPivot(r)
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), inDoubt)
			_, err := r.B.Engine().Acquire(ctx, activation.Owner{Key: "k"}, "vg_san/vm1", model.RoleReadOnly)
			require.ErrorContains(t, err, inDoubt, "no command copies or moves it")
			r.A.Boot()
			r.StartOn(r.A)
			awaitSwitchSettled(r)
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), model.TagSuperseded)
		},
		"the host fails, and the source is chosen": func(t *testing.T, r *rig.Rig) {
			failAfterPivot(r)
			r.SucceedsOn(r.B, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
			r.StartOn(r.B)
			r.A.Boot()
			require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), nextVolume+" is outdated")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
			require.NoError(t, r.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
			require.True(t, switching(r))
			test(t, r)
		})
	}
}

func TestSwitchOfACommit(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
	require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice))
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "next", Format: "qcow2"})
	require.NoError(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0))
	failAfterPivot(r)
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), inDoubt)
	cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "virtlvm guest resolve")
	r.SucceedsOn(r.B, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	r.StartOn(r.B)
	assert.Equal(t, "next.superseded", outdated(t, r.B))
}

func TestSwitchOfAHotPlug(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	require.NoError(t, r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false))
	assert.Len(t, r.A.Engine().HoldsBy(cluster.UUID(1)), 2)
	awaitSwitchSettled(r)
	assert.Empty(t, outdated(t, r.B))
}

func TestSwitchThatNeverHappens(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	require.NoError(t, r.A.Virt.AskForImage(ctx, "vm1", nextDevice, false, func() {
		require.NoError(t, r.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
		assert.Len(t, r.A.Engine().HoldsBy(cluster.UUID(1)), 2, "libvirt may still use the image")
		assert.True(t, switching(r))
	}))
	awaitSwitchSettled(r)
	r.Until("the image is given up", func() bool { return len(r.A.Engine().HoldsBy(cluster.UUID(1))) == 1 })
	assert.Equal(t, "ex", r.A.Mode("next"), "it is left as it was prepared")
}

func TestSwitchBetweenFileOverlays(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
	for _, file := range []string{"/srv/first overlay", "/srv/second"} {
		r.PutFile(r.A, file, string(r.Content(nextVolume)))
	}
	require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/first overlay"))
	former := cluster.HostFile(r.A, "/etc/libvirt/qemu/vm1.xml")
	require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/second"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	_, err := r.A.Virt.Define(ctx, []byte(former))
	require.NoError(t, err)
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "/srv/first overlay is outdated")
	r.SucceedsOn(r.A, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
	r.StartOn(r.A)
}

func TestSwitchOfASnapshotAtARestart(t *testing.T) {
	suite.Ordinary(t)
	for name, reused := range map[string]bool{"a new overlay is taken": false, "an earlier overlay proves nothing": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, _ := rig.NewWithHA(t, api.HAArgs{})
			withNextVolume(r)
			if reused {
				cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
			}
			require.NoError(t, r.A.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {
				cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
				r.A.PowerCut()
			}))
			if reused {
				r.Supervise(4 * time.Minute)
				require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), inDoubt)
				r.SucceedsOn(r.B, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: api.KeepStored})
				r.StartOn(r.B)
				return
			}
			assert.Equal(t, [][]string{{nextVolume, "vg_san/vm1"}}, r.Declared(r.Restarted()))
			awaitSwitchSettled(r)
			assert.Equal(t, "vm1.frozen", outdated(t, r.B))
		})
	}
}

// libvirt takes the snapshot for failed. Only QEMU can confirm that, and the new daemon cannot know what the last one has found.
func TestSwitchThatANewDaemonHasNotExamined(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	r.A.Frozen.Store(cluster.UUID(1), time.Now())
	require.NoError(t, r.A.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {
		cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
		r.A.StopDaemon()
	}))
	r.A.StartDaemon()

	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), inDoubt)
}

// Between the two, a host failure would leave nothing that names the new image.
func TestSwitchEndsAfterTheDefinitionIsStored(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	r.Sync()
	require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
	require.NoError(t, r.A.Virt.Pivot(ctx, "vm1", "vda"))
	require.NoError(t, r.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
	require.False(t, switching(r))
	assert.Contains(t, r.Registration(r.A).Definition.XML, nextDevice)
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
			require.ErrorContains(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"), reason)
			assert.False(t, switching(r))
			assert.Len(t, r.A.Engine().HoldsBy(cluster.UUID(1)), 1)
		})
	}
	t.Run("a commit into a template", func(t *testing.T) {
		t.Parallel()
		r := switchRig(t, model.TagShared)
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		cluster.MakeOverlay(t, r.Cluster, "vm1", nextDevice, "raw")
		cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		r.StartOn(r.A)
		require.ErrorContains(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0), nextVolume+" is a template")
	})
	t.Run("a commit into a snapshot, but not above it", func(t *testing.T) {
		m := rig.NewDiskModel(rig.New(t), "raw")
		m.SucceedsOn(m.A, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		m.StartOn(m.A)
		require.ErrorContains(t, m.A.Virt.BlockCommit(ctx, "vm1", "vda", 0), "is part of a snapshot")
		withNextVolume(m.Rig)
		require.NoError(t, m.A.Virt.PushOverlay(ctx, "vm1", "vda", nextDevice))
		require.ErrorContains(t, m.A.Virt.BlockCommit(ctx, "vm1", "vda", 1), "is part of a snapshot")
		require.ErrorContains(t, m.A.Virt.BlockCommit(ctx, "vm1", "vda", 1), "run 'virsh blockcommit vm1 vda --active --shallow --pivot'")
		require.NoError(t, m.A.Virt.BlockCommit(ctx, "vm1", "vda", 0))
	})
}

func TestSwitchBarsAManualResume(t *testing.T) {
	suite.Ordinary(t)
	r := switchRig(t)
	d := r.Deps(r.A.Daemon(), r.Kill)
	_, err := d.Engine.Acquire(ctx, activation.Owner{Key: "k", Guest: cluster.UUID(1)}, nextVolume, model.RoleMirror)
	require.NoError(t, err)
	require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	assert.False(t, switching(r), "a command records its own switch")
	require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
	s := guestdisk.Switch{Virt: d.Virt, Gate: d.Engine, Guests: d.Guests, Log: d.Log, UUID: cluster.UUID(1), Paused: new(false)}
	s.Save = func(context.Context) error { return nil }
	require.ErrorIs(t, s.Run(ctx, []string{"vda"}, func(context.Context) error { return assert.AnError }), assert.AnError)
	require.ErrorContains(t, r.A.Virt.Resume(ctx, "vm1"), "while a command switches its disks")
	require.NoError(t, d.Engine.SyncHolds(ctx, cluster.UUID(1)))
	require.NoError(t, d.Engine.ReleaseHolds(ctx, "k"))
	r.Until("the bar has ended with its command", func() bool { return r.A.Virt.Resume(ctx, "vm1") == nil })
}

func TestSwitchOnAReturningHostIsOverruled(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{})
	r.Cluster.WithoutGate()
	withNextVolume(r)
	require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "raw"))
	failAfterPivot(r)
	survivor := r.Restarted()
	r.A.Boot()
	r.Until("the returning host has given way", func() bool { return r.Declared(r.A)[0][0] == "vg_san/vm1" })
	assert.NotContains(t, r.Registration(survivor).Definition.XML, nextDevice)
}

// A command that took the guest for unregistered would edit this host's definition, and cause a conflict.
func TestGuestIsRegisteredBeforeTheFirstScan(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	r.Sync()
	r.A.PowerCut()
	r.A.Boot()
	assert.True(t, r.A.Node().UnwrappedDeps().Registry.Registered(cluster.UUID(1)))
	assert.False(t, r.A.Node().UnwrappedDeps().Registry.Registered(cluster.UUID(2)))
}

func TestOtherEditOnAReturningHostStands(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{})
	failUnseen(r, func() error {
		r.Edit(r.A, 51)
		return nil
	})
	survivor := r.Restarted()
	r.A.Boot()
	r.Until("the edit is stored", func() bool { return strings.Contains(r.Registration(survivor).Definition.XML, ">51<") })
}
