package volume

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// comesBack lets host a do what a command has its job for, lose its power before anything is made
// of that, and come back after what happens meanwhile.
func comesBack(w *rig.Work, meanwhile func()) command.Verdict {
	r := w.Rig
	r.T.Helper()
	require.NoError(r.T, r.Kind(w.Host, w.Kind).Start(ctx, w.Command))
	w.Begun = true
	r.Jobs[w.Host.Name].Wait()
	w.Host.PowerCut()
	r.Expire()
	meanwhile()
	w.Host.Boot()
	return w.End()
}

// A host goes down when a copy is compared, and its origin says that it has failed. When it is
// back somebody copies once more, as was said: the volume is incomplete until that is at its end.
func TestVolumeCopyComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	again := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: true}
	for name, there := range map[string]bool{"made by it": false, "there before": true} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			args := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: there}
			if there {
				r.AddVolume("vg_san", "copy", rig.Size)
			}
			var next *rig.Work
			v := comesBack(r.MustAsk(r.A, api.KindVolumeCopy, args), func() {
				cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
				next = r.MustAsk(r.B, api.KindVolumeCopy, again)
				next.Once()
				t.Cleanup(func() { r.Jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
			})
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason,
				"cannot copy vg_san/vm1 to vg_san/copy: this host went down, and another command has since modified vg_san/copy")
			require.Contains(t, r.Tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
			r.Jobs["kvm-b"].Lose("kvm-b-8", job.Lost)
			r.Jobs["kvm-b"].Wait()
			require.Equal(t, command.NotDone, next.End().Outcome)
			assert.Contains(t, r.Tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
			cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "copy"})
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm2"), "vg_san/copy is incomplete")
		})
	}
	t.Run("nobody has been at it", func(t *testing.T) {
		r := rig.New(t)
		v := comesBack(r.MustAsk(r.A, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy"}), func() {})
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		copied(r, "vg_san/copy")
	})
	t.Run("it is complete already", func(t *testing.T) {
		r := rig.New(t)
		r.AddVolume("vg_san", "copy", 2*rig.Size)
		comesBack(r.MustAsk(r.A, api.KindVolumeCopy, again), func() {
			args := again
			args.Format, args.ToFormat = "raw", "qcow2"
			v := r.MustAsk(r.B, api.KindVolumeCopy, args).End()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		})
		assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.Tags("vg_san/copy"), "it says what is on it now")
	})
}

// The same of a snapshot, which it has made itself.
func TestVolumeSnapshotComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	var next *rig.Work
	v := comesBack(r.MustAsk(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_san/copy"}), func() {
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		next = r.MustAsk(r.B, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: true})
		next.Once()
		t.Cleanup(func() { r.Jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
	})
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "another command has since modified vg_san/copy; vg_san/copy was kept")
	assert.Contains(t, r.Tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
}

// The same of an erasure: what the volume carries since then is not what it has to tell.
func TestVolumeEraseComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	toQcow2 := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true, Format: "raw", ToFormat: "qcow2"}
	large := func(r *rig.Rig) {
		r.AddVolume("vg_san", "old", 2*rig.Size)
	}
	t.Run("used anew", func(t *testing.T) {
		r := rig.New(t)
		large(r)
		v := comesBack(r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs), func() {
			v := r.MustAsk(r.B, api.KindVolumeCopy, toQcow2).End()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		})
		assert.Contains(t, v.Reason, "it may have been modified since")
		assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.Tags("vg_san/old"))
	})
	t.Run("being used anew", func(t *testing.T) {
		r := rig.New(t)
		large(r)
		v := comesBack(r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs), func() {
			cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
			r.MustAsk(r.B, api.KindVolumeCopy, toQcow2).Once()
			t.Cleanup(func() { r.Jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
		})
		assert.Equal(t, "cannot erase vg_san/old: another command has since modified it, so it was left unchanged", v.Reason)
		assert.Contains(t, r.Tags("vg_san/old"), "virtlvm.incomplete=kvm-b-8")
	})
	for name, half := range map[string]bool{"failed, used anew": false, "failed, half of something else on it": true} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			large(r)
			cluster.AddFault(t, r.Cluster, brokenStep(4))
			v := comesBack(r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs), func() {
				require.NoError(t, r.Cluster.SAN.ClearFaults())
				want := command.Done
				if half {
					want = command.NotDone
					cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
				}
				require.Equal(t, want, r.MustAsk(r.B, api.KindVolumeCopy, toQcow2).End().Outcome)
			})
			assert.Equal(t, command.NotDone, v.Outcome)
			require.NoError(t, r.Cluster.SAN.ClearFaults())
			if !half {
				assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.Tags("vg_san/old"))
				return
			}
			// Whoever erases it now begins at its beginning.
			assert.Contains(t, r.Tags("vg_san/old"), "virtlvm.incomplete=kvm-b-8")
			v = r.MustAsk(r.B, api.KindVolumeErase, rig.EraseArgs).End()
			assert.Equal(t, "erased vg_san/old (16.00 MiB)", v.Reason)
		})
	}
}

// A host goes down when it is to make a volume smaller. When it is back, days later, somebody else may have
// made that larger, or filled it: it is not cut.
func TestVolumeResizeComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	half := api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size / 2, Shrink: true}
	for name, tt := range map[string]struct {
		args      api.ResizeArgs
		meanwhile int64 // the size that it gets on the other host
		want      command.Outcome
		text      string
	}{
		"larger": {
			half, 3 * rig.Size, command.NotDone, "cannot resize vg_san/vm1: it may have been modified because the command lost its exclusive lock",
		},
		"as large": {
			half, rig.Size, command.NotDone, "cannot resize vg_san/vm1: it may have been modified because the command lost its exclusive lock",
		},
		"small already": {half, rig.Size / 2, command.Done, "resized vg_san/vm1 to 4.00 MiB"},
		"had to grow less": {
			api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size, Shrink: true},
			3 * rig.Size, command.NotDone,
			"cannot resize vg_san/vm1: it was resized by another command",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			v := comesBack(r.MustAsk(r.A, api.KindVolumeResize, tt.args), func() {
				if tt.meanwhile != rig.Size {
					v := r.MustAsk(r.B, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: tt.meanwhile, Shrink: true}).End()
					require.Equal(t, command.Done, v.Outcome, v.Reason)
				}
			})
			assert.Equal(t, tt.want, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, tt.text)
			assert.Equal(t, tt.meanwhile, r.Size("vg_san/vm1"))
			assert.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
			r.Released(r.A)
		})
	}
}

// Where a volume that is to be deleted was zeroed by an earlier command, and has changed since
// this one was asked for, it is not removed unzeroed.
func TestVolumeDeleteOfAnErased(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	_, err := r.A.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-a-6", "--addtag", "virtlvm.erased=kvm-a-6:8388608", "vg_san/old")
	require.NoError(t, err)
	w := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs)
	require.Equal(t, command.Done, r.MustAsk(r.B, api.KindVolumeCopy,
		api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}).End().Outcome)
	v := w.End()
	assert.Equal(t, "cannot delete vg_san/old: vg_san/old was replaced or modified after the command was submitted; repeat the command",
		v.Reason)
	assert.True(t, r.Exists("vg_san/old"))
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old after zeroing it"},
		r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs).End())
}

// A volume that is all zeros already only loses its tags when it is erased.
func TestVolumeEraseOfAnErased(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "blkdiscard", Nth: 9, ExitCode: 1, Stderr: "blkdiscard: BLKDISCARD ioctl failed: Operation not supported\n",
	})
	require.Equal(t, command.NotDone, r.MustAsk(r.A, api.KindVolumeErase,
		api.EraseArgs{Volume: "vg_san/old", Throttle: 1, Discard: true}).End().Outcome)
	require.Contains(t, r.Tags("vg_san/old"), "virtlvm.erased=kvm-a-7:8388608")
	v := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs).End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "erased vg_san/old (8.00 MiB), resuming at 8.00 MiB"}, v)
	require.True(t, r.Exists("vg_san/old"))
	r.Zeros(rig.Size)
	assert.Empty(t, r.Tags("vg_san/old"))
	assert.Equal(t, "off", r.State(r.A, "vg_san/old"))
}

// A deletion that is tried again, since another host does not answer, keeps the volume from
// everybody else. One that has lost it removes nothing: somebody may have written to it.
func TestVolumeDeleteKeepsOthersOut(t *testing.T) {
	suite.Ordinary(t)
	remove, over := api.DeleteArgs{Volume: "vg_san/old"}, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}
	t.Run("tried again", func(t *testing.T) {
		r := rig.New(t)
		rig.NewWithOldVolume(r)
		w := r.MustAsk(r.A, api.KindVolumeDelete, remove)
		var silent atomic.Bool
		silent.Store(true)
		r.Cluster.Cut.Set(func(_, to, path string) bool { return silent.Load() && to == "kvm-b" && path == api.CallNamed.Path })
		v := w.Tries(2)
		require.Equal(t, command.NotYet, v.Outcome, v.Reason)
		_, err := r.Ask(r.B, api.KindVolumeCopy, over)
		require.ErrorContains(t, err, "vg_san/old is held exclusively by kvm-a")
		silent.Store(false)
		assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old"}, w.End())
		assert.False(t, r.Exists("vg_san/old"))
	})
	t.Run("its host went down", func(t *testing.T) {
		r := rig.New(t)
		rig.NewWithOldVolume(r)
		w := r.MustAsk(r.A, api.KindVolumeDelete, remove)
		var silent atomic.Bool
		silent.Store(true) // otherwise Start would remove the idle volume at once
		r.Cluster.Cut.Set(func(_, to, path string) bool { return silent.Load() && to == "kvm-b" && path == api.CallNamed.Path })
		v := comesBack(w, func() {
			silent.Store(false)
			for _, mode := range []string{"-aey", "-an"} { // the host that is down must not be the last to have used it
				_, err := r.B.Run("lvchange", mode, "vg_san/old")
				require.NoError(t, err)
			}
			require.Equal(t, command.Done, r.MustAsk(r.B, api.KindVolumeCopy, over).End().Outcome)
		})
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "cannot delete vg_san/old: it may have been modified because the command lost its exclusive lock")
		require.True(t, r.Exists("vg_san/old"))
		assert.Equal(t, rig.Pattern(), r.Content("vg_san/old"))
		r.Released(r.A)
	})
}

// What runs inside of the daemon and was cancelled before it had done anything does nothing.
func TestCancelledInside(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		kind string
		args any
		want string
	}{
		"create": {
			api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/new", Size: rig.Size}, "cannot create vg_san/new: it was cancelled: too late",
		},
		"resize": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}, "cannot resize vg_san/vm1: it was cancelled: too late",
		},
		"delete": {
			api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}, "cannot delete vg_san/old: it was cancelled: too late",
		},
		"attach": {
			api.KindGuestAttach,
			api.AttachArgs{Guest: "vm1", Volume: "vg_san/old"},
			"cannot attach vg_san/old to guest vm1: it was cancelled: too late",
		},
		"detach": {
			api.KindGuestDetach,
			api.DetachArgs{Guest: "vm1", Disk: "vda", Config: true},
			"cannot detach disk vda of guest vm1: it was cancelled: too late",
		},
		"move to another pool": {api.KindVolumeMove, rig.PoolArgs, "cannot rename disk vda of guest vm1: it was cancelled: too late"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Pools()
			rig.NewWithOldVolume(r)
			before := r.Definition()
			w := r.MustAsk(r.A, tt.kind, tt.args)
			w.Begun, w.Command.Cancelled = true, "too late"
			assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: tt.want}, w.End())
			assert.Equal(t, before, r.Definition())
			assert.True(t, r.Exists("vg_san/old"))
			assert.False(t, r.Exists("vg_san/new"))
			assert.Len(t, r.Content("vg_san/vm1"), rig.Size)
			r.Released(r.A)
		})
	}
}

// A host fails during a copy, and an administrator starts to overwrite the incomplete destination. When the host returns,
// no command may remove that volume.
func TestFailedCommandsKeepADestinationThatAnotherHasWritten(t *testing.T) {
	suite.Ordinary(t)
	for kind, tt := range map[string]struct {
		args any
		to   string
	}{
		api.KindVolumeCopy:     {api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy"}, "vg_san/copy"},
		api.KindVolumeSnapshot: {api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_san/copy"}, "vg_san/copy"},
		api.KindGuestClone:     {rig.CloneArgs, "vg_san/new-vda"},
		api.KindVolumeMove:     {rig.MoveArgs, "vg_two/vm1"},
	} {
		t.Run(kind, func(t *testing.T) {
			r := rig.New(t)
			cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
			v := comesBack(r.MustAsk(r.A, kind, tt.args), func() { r.Tag(tt.to, "virtlvm.incomplete=kvm-b-8") })
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, tt.to+" was kept, because another command has started to write it")
			assert.True(t, r.Exists(tt.to))
		})
	}
}

// An erase removes the incomplete tag of one disk. That must not look as if the clone had passed its commit point.
func TestFailedCloneIsNotCompletedAfterAnErase(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	for _, h := range r.Cluster.Hosts {
		cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	}
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
	v := comesBack(r.MustAsk(r.A, api.KindGuestClone, rig.CloneArgs), func() {
		require.Equal(t, command.Done, r.MustAsk(r.B, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/new-vda"}).End().Outcome)
	})
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.True(t, r.Exists("vg_san/new-vda"))
	assert.False(t, r.Exists("vg_san/new-vdb"), "it was never copied")
}

// An idle volume is removed without being activated, so lvremove itself must notice what has happened since the checks.
func TestIdleVolumeChangesBeforeItsRemoval(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		meanwhile []string
		refusal   string
	}{
		"it becomes a template":  {[]string{"lvchange", "--addtag", "virtlvm.shared", "vg_san/old"}, "is a template"},
		"another host locks it":  {[]string{"lvchange", "-aey", "vg_san/old"}, "held exclusively by kvm-b"},
		"another volume changes": {[]string{"lvchange", "--addtag", "x", "vg_san/vm1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			rig.NewWithOldVolume(r)
			r.A.StopDaemon() // they read At without a lock
			r.B.StopDaemon()
			var disturbed atomic.Bool
			r.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
				if p.Kind == "change" && strings.HasPrefix(p.What, "lvremove -y -S") && !disturbed.Swap(true) {
					_, err := r.B.Run(tt.meanwhile...)
					assert.NoError(t, err)
				}
			})
			r.A.StartDaemon()
			r.B.StartDaemon()
			v := r.MustAsk(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}).End()
			require.True(t, disturbed.Load())
			assert.Equal(t, tt.refusal != "", r.Exists("vg_san/old"))
			assert.Contains(t, v.Reason, cmp.Or(tt.refusal, "deleted vg_san/old"))
			r.Released(r.A)
		})
	}
}
