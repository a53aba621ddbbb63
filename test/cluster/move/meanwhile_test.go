package move

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Between the question whether a command can be done and the moment when it has its volume
// others may have been at that.

var moveToX = api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "x"}

// movesAway moves a volume on host b.
func movesAway(r *rig.Rig, volume string) {
	r.T.Helper()
	v := r.MustAsk(r.B, api.KindVolumeMove, api.MoveArgs{Volume: volume, ToVG: "vg_two", Name: "elsewhere"}).End()
	require.Equal(r.T, command.Done, v.Outcome, v.Reason)
}

// notMovedToX: the guest is not switched to what this command has made of an old or half a copy.
func notMovedToX(r *rig.Rig, v command.Verdict) {
	r.T.Helper()
	require.Equal(r.T, command.NotDone, v.Outcome, v.Reason)
	require.False(r.T, r.Exists("vg_two/x"))
	require.NotEqual(r.T, "/dev/vg_two/x", r.DefinedAt())
	require.Equal(r.T, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
	r.Released(r.A)
}

func TestVolumeMoveOffMovedMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindVolumeMove, moveToX)
	movesAway(r, "vg_san/vm1")
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: Input/output error\n",
	})
	v := w.End()
	notMovedToX(r, v)
	assert.Contains(t, v.Reason, "moved to another volume")
	assert.Zero(t, r.Jobs["kvm-a"].Begun())
}

// The host goes down while it copies, and another one moves the volume: that tag is not this move's.
func TestVolumeMoveOffMovedWhileRebooting(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "vg_two/x"})
	w := r.MustAsk(r.A, api.KindVolumeMove, moveToX)
	_, s := w.Once()
	require.Equal(t, command.Running, s.State)
	r.Jobs["kvm-a"].Lose("kvm-a-7", job.Rebooted)
	r.Jobs["kvm-a"].Wait()
	r.A.PowerCut()
	r.Expire()
	movesAway(r, "vg_san/vm1")
	v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	r.BootA()
	notMovedToX(r, w.End())
}

// The same with the disk of a running guest: the host that comes back does not take away another move's tag.
func TestVolumeMoveMovedWhileRebooting(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Once()
	r.A.PowerCut()
	r.Expire()
	movesAway(r, "vg_san/vm1")
	r.BootA()
	assert.Equal(t, command.NotDone, w.End().Outcome)
	assert.False(t, r.Exists("vg_two/vm1"))
	assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
}

func TestGuestAttachMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	for want, change := range map[string]func(r *rig.Rig){
		"is superseded":                  func(r *rig.Rig) { movesAway(r, "vg_san/data") },
		"is a template":                  func(r *rig.Rig) { r.Tag("vg_san/data", model.TagShared) },
		"is incomplete: command kvm-b-3": func(r *rig.Rig) { r.Tag("vg_san/data", model.TagIncomplete+"kvm-b-3") },
	} {
		t.Run(want, func(t *testing.T) {
			r := rig.New(t)
			r.StartVM1()
			r.AddVolume("vg_san", "data", rig.Size)
			w := r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true, Config: true})
			r.Unresponsive.Store(true)
			v, _ := w.Once()
			require.Equal(t, command.NotYet, v.Outcome)
			change(r)
			r.Unresponsive.Store(false)
			v = w.End()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, want)
			assert.Equal(t, map[string]string{"vda": "/dev/vg_san/vm1"}, r.Disks())
			assert.Equal(t, "off", r.State(r.A, "vg_san/data"))
			r.Released(r.A)
		})
	}
}

// What has become of a volume since it was asked for is looked at again when the command has it.
func TestTaggedMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	half := model.TagIncomplete + "kvm-b-3"
	for name, tt := range map[string]struct {
		kind string
		args any
		tag  string
	}{
		"copy of what is half written":     {api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/new"}, half},
		"snapshot of what is half written": {api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/new"}, half},
		"copy over a template": {
			api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/other", Destination: "vg_san/vm1", Overwrite: true}, model.TagShared,
		},
		"resize of a template": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 << 20, Shrink: true}, model.TagShared,
		},
		"resize of what is half written": {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 << 20, Shrink: true}, half},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.AddVolume("vg_san", "other", rig.Size)
			w := r.MustAsk(r.A, tt.kind, tt.args)
			r.Tag("vg_san/vm1", tt.tag)
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_san/vm1")))
			assert.Equal(t, []string{tt.tag}, r.Tags("vg_san/vm1"))
			assert.False(t, r.Exists("vg_two/new"))
			r.Released(r.A)
		})
	}
}

// LVM on this host waits while another one moves the volume away: its tag is newer than what was seen
// before the lock.
func TestMovedAwayWhileTaken(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.AddVolume("vg_san", "data", rig.Size)
	w := r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true})
	v := w.EndWhile(san.Fault{Tool: "lvchange", Match: "vg_san/data"}, func() { movesAway(r, "vg_san/data") })
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "is superseded")
	assert.Equal(t, "off", r.State(r.A, "vg_san/data"))
	r.Released(r.A)
}

// A guest is started while another host ends the move of its volume: refused first, asked for once more
// when that host has let go.
func TestStartWhileMovedAway(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.B, api.KindVolumeMove, rig.MoveArgs)
	v, _ := w.Once()
	require.NotEqual(t, command.Done, v.Outcome)
	r.Cluster.Cut.Set(func(_, to, path string) bool {
		if to == "kvm-b" && path == api.CallRelease.Path {
			r.Unresponsive.Store(true) // libvirt waits for the hook
			v = w.End()
		}
		return false
	})
	err := r.A.Virt.Start(ctx, "vm1")
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	require.ErrorContains(t, err, "vg_san/vm1 is tagged virtlvm.superseded")
	require.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
}

// The same where it was over before the start came to the lock, which had to wait.
func TestStartAfterMovedAway(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	hang := cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "-aey"})
	started := make(chan error)
	go func() { started <- r.A.Virt.Start(ctx, "vm1") }()
	cluster.AwaitFault(t, r.Cluster, hang)
	r.Tag("vg_san/vm1", model.TagSuperseded)
	r.Cluster.Advance(10 * time.Second)
	require.NoError(t, r.Cluster.SAN.ClearFaults(hang))
	require.ErrorContains(t, <-started, "vg_san/vm1 is tagged virtlvm.superseded")
	r.Released(r.A)
}
