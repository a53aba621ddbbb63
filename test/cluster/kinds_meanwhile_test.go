package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Between the question whether a command can be done and the moment when it has its volume
// others may have been at that.

var moveToX = api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "x"}

// movesAway moves a volume on host b.
func (r *rig) movesAway(volume string) {
	r.t.Helper()
	v := r.mustAsk(r.b, api.KindVolumeMove, api.MoveArgs{Volume: volume, ToVG: "vg_two", Name: "elsewhere"}).end()
	require.Equal(r.t, command.Done, v.Outcome, v.Reason)
}

// notMovedToX: the guest is not switched to what this command has made of an old or half a copy.
func (r *rig) notMovedToX(v command.Verdict) {
	r.t.Helper()
	require.Equal(r.t, command.NotDone, v.Outcome, v.Reason)
	require.False(r.t, r.exists("vg_two/x"))
	require.NotEqual(r.t, "/dev/vg_two/x", r.definedAt())
	require.Equal(r.t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
	r.released(r.a)
}

func TestVolumeMoveOffMovedMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	w := r.mustAsk(r.a, api.KindVolumeMove, moveToX)
	r.movesAway("vg_san/vm1")
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: Input/output error\n"})
	v := w.end()
	r.notMovedToX(v)
	assert.Contains(t, v.Reason, "moved to another volume")
	assert.Zero(t, r.jobs["kvm-a"].Begun())
}

// The host goes down while it copies, and another one moves the volume: that tag is not this move's.
func TestVolumeMoveOffMovedWhileRebooting(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "vg_two/x"})
	w := r.mustAsk(r.a, api.KindVolumeMove, moveToX)
	_, s := w.once()
	require.Equal(t, command.Running, s.Where)
	r.jobs["kvm-a"].Lose("kvm-a-7", job.Rebooted)
	r.jobs["kvm-a"].Wait()
	r.a.PowerCut()
	r.expire()
	r.movesAway("vg_san/vm1")
	v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	r.boot()
	r.notMovedToX(w.end())
}

// The same with the disk of a running guest: the host that comes back does not take away another move's tag.
func TestVolumeMoveMovedWhileRebooting(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.once()
	r.a.PowerCut()
	r.expire()
	r.movesAway("vg_san/vm1")
	r.boot()
	assert.Equal(t, command.NotDone, w.end().Outcome)
	assert.False(t, r.exists("vg_two/vm1"))
	assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
}

func TestGuestAttachMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	for want, change := range map[string]func(r *rig){
		"moved to another volume":        func(r *rig) { r.movesAway("vg_san/data") },
		"is tagged virtlvm.shared":       func(r *rig) { r.tag("vg_san/data", model.TagShared) },
		"is incomplete: command kvm-b-3": func(r *rig) { r.tag("vg_san/data", model.TagIncomplete+"kvm-b-3") },
	} {
		t.Run(want, func(t *testing.T) {
			r := newRig(t)
			r.startVM1()
			r.volume("vg_san", "data", rigSize)
			w := r.mustAsk(r.a, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true, Config: true})
			r.unresponsive.Store(true)
			v, _ := w.once()
			require.Equal(t, command.NotYet, v.Outcome)
			change(r)
			r.unresponsive.Store(false)
			v = w.end()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, want)
			assert.Equal(t, map[string]string{"vda": "/dev/vg_san/vm1"}, r.disks())
			assert.Equal(t, "off", r.state(r.a, "vg_san/data"))
			r.released(r.a)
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
		"copy over a template":             {api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/other", Destination: "vg_san/vm1", Overwrite: true}, model.TagShared},
		"resize of a template":             {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 << 20, Shrink: true}, model.TagShared},
		"resize of what is half written":   {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 << 20, Shrink: true}, half},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.volume("vg_san", "other", rigSize)
			w := r.mustAsk(r.a, tt.kind, tt.args)
			r.tag("vg_san/vm1", tt.tag)
			v := w.end()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.True(t, bytes.Equal(pattern(), r.content("vg_san/vm1")))
			assert.Equal(t, []string{tt.tag}, r.tags("vg_san/vm1"))
			assert.False(t, r.exists("vg_two/new"))
			r.released(r.a)
		})
	}
}

// LVM on this host waits while another one moves the volume away: its tag is newer than what was seen
// before the lock.
func TestMovedAwayWhileTaken(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.volume("vg_san", "data", rigSize)
	w := r.mustAsk(r.a, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Live: true})
	v := w.endWhile(san.Fault{Tool: "lvchange", Match: "vg_san/data"}, func() { r.movesAway("vg_san/data") })
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "moved to another volume")
	assert.Equal(t, "off", r.state(r.a, "vg_san/data"))
	r.released(r.a)
}

// A guest is started while another host ends the move of its volume: refused first, asked for once more
// when that host has let go.
func TestStartWhileMovedAway(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	w := r.mustAsk(r.b, api.KindVolumeMove, moveArgs)
	v, _ := w.once()
	require.NotEqual(t, command.Done, v.Outcome)
	r.c.Cut.Set(func(_, to, path string) bool {
		if to == "kvm-b" && path == api.CallRelease.Path {
			r.unresponsive.Store(true) // libvirt waits for the hook
			v = w.end()
		}
		return false
	})
	err := r.a.Virt.Start(ctx, "vm1")
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	require.ErrorContains(t, err, "vg_san/vm1 is tagged virtlvm.superseded")
	require.Equal(t, "off", r.state(r.a, "vg_san/vm1"))
}

// The same where it was over before the start came to the lock, which had to wait.
func TestStartAfterMovedAway(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	hang := fault(t, r.c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "-aey"})
	started := make(chan error)
	go func() { started <- r.a.Virt.Start(ctx, "vm1") }()
	hit(t, r.c, hang)
	r.tag("vg_san/vm1", model.TagSuperseded)
	r.c.Advance(10 * time.Second)
	require.NoError(t, r.c.SAN.ClearFaults(hang))
	require.ErrorContains(t, <-started, "vg_san/vm1 is tagged virtlvm.superseded")
	r.released(r.a)
}
