package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// comesBack lets host a do what a command has its job for, lose its power before anything is made
// of that, and come back after what happens meanwhile.
func (w *work) comesBack(meanwhile func()) command.Verdict {
	r := w.r
	r.t.Helper()
	require.NoError(r.t, r.kind(w.h, w.kind).Start(ctx, w.c))
	w.begun = true
	r.jobs[w.h.Name].Wait()
	w.h.PowerCut()
	r.expire()
	meanwhile()
	w.h.Boot()
	return w.end()
}

// A host goes down when a copy is compared, and its origin says that it has failed. When it is
// back somebody copies once more, as was said: the volume is incomplete until that is at its end.
func TestVolumeCopyComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	again := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: true}
	for name, there := range map[string]bool{"made by it": false, "there before": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			args := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: there}
			if there {
				r.volume("vg_san", "copy", rigSize)
			}
			var next *work
			v := r.mustAsk(r.a, api.KindVolumeCopy, args).comesBack(func() {
				fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
				next = r.mustAsk(r.b, api.KindVolumeCopy, again)
				next.once()
				t.Cleanup(func() { r.jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
			})
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, "cannot copy vg_san/vm1 to vg_san/copy: this host went down, and another command has since modified vg_san/copy")
			require.Contains(t, r.tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
			r.jobs["kvm-b"].Lose("kvm-b-8", job.Lost)
			r.jobs["kvm-b"].Wait()
			require.Equal(t, command.NotDone, next.end().Outcome)
			assert.Contains(t, r.tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
			define(t, r.b, "vm2", 2, Disk{Path: "copy"})
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm2"), "vg_san/copy is incomplete")
		})
	}
	t.Run("nobody has been at it", func(t *testing.T) {
		r := newRig(t)
		v := r.mustAsk(r.a, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy"}).comesBack(func() {})
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		r.copied("vg_san/copy")
	})
	t.Run("it is complete already", func(t *testing.T) {
		r := newRig(t)
		r.volume("vg_san", "copy", 2*rigSize)
		r.mustAsk(r.a, api.KindVolumeCopy, again).comesBack(func() {
			args := again
			args.Format, args.ToFormat = "raw", "qcow2"
			v := r.mustAsk(r.b, api.KindVolumeCopy, args).end()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		})
		assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.tags("vg_san/copy"), "it says what is on it now")
	})
}

// The same of a snapshot, which it has made itself.
func TestVolumeSnapshotComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	var next *work
	v := r.mustAsk(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_san/copy"}).comesBack(func() {
		fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		next = r.mustAsk(r.b, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/copy", Overwrite: true})
		next.once()
		t.Cleanup(func() { r.jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
	})
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "another command has since modified vg_san/copy; vg_san/copy was kept")
	assert.Contains(t, r.tags("vg_san/copy"), "virtlvm.incomplete=kvm-b-8")
}

// The same of an erasure: what the volume carries since then is not what it has to tell.
func TestVolumeEraseComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	toQcow2 := api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true, Format: "raw", ToFormat: "qcow2"}
	large := func(r *rig) {
		r.volume("vg_san", "old", 2*rigSize)
	}
	t.Run("used anew", func(t *testing.T) {
		r := newRig(t)
		large(r)
		v := r.mustAsk(r.a, api.KindVolumeErase, eraseArgs).comesBack(func() {
			v := r.mustAsk(r.b, api.KindVolumeCopy, toQcow2).end()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		})
		assert.Contains(t, v.Reason, "it may have been modified since")
		assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.tags("vg_san/old"))
	})
	t.Run("being used anew", func(t *testing.T) {
		r := newRig(t)
		large(r)
		v := r.mustAsk(r.a, api.KindVolumeErase, eraseArgs).comesBack(func() {
			fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
			r.mustAsk(r.b, api.KindVolumeCopy, toQcow2).once()
			t.Cleanup(func() { r.jobs["kvm-b"].Lose("kvm-b-8", job.Lost) })
		})
		assert.Equal(t, "cannot erase vg_san/old: another command has since modified it, so it was left unchanged", v.Reason)
		assert.Contains(t, r.tags("vg_san/old"), "virtlvm.incomplete=kvm-b-8")
	})
	for name, half := range map[string]bool{"failed, used anew": false, "failed, half of something else on it": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			large(r)
			fault(t, r.c, brokenStep(4))
			v := r.mustAsk(r.a, api.KindVolumeErase, eraseArgs).comesBack(func() {
				require.NoError(t, r.c.SAN.ClearFaults())
				want := command.Done
				if half {
					want = command.NotDone
					fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
				}
				require.Equal(t, want, r.mustAsk(r.b, api.KindVolumeCopy, toQcow2).end().Outcome)
			})
			assert.Equal(t, command.NotDone, v.Outcome)
			require.NoError(t, r.c.SAN.ClearFaults())
			if !half {
				assert.Equal(t, []string{"virtlvm.format=qcow2"}, r.tags("vg_san/old"))
				return
			}
			// Whoever erases it now begins at its beginning.
			assert.Contains(t, r.tags("vg_san/old"), "virtlvm.incomplete=kvm-b-8")
			v = r.mustAsk(r.b, api.KindVolumeErase, eraseArgs).end()
			assert.Equal(t, "erased vg_san/old (16.00 MiB)", v.Reason)
		})
	}
}

// A host goes down when it is to make a volume smaller. When it is back, days later, somebody else may have
// made that larger, or filled it: it is not cut.
func TestVolumeResizeComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	half := api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize / 2, Shrink: true}
	for name, tt := range map[string]struct {
		args      api.ResizeArgs
		meanwhile int64 // the size that it gets on the other host
		want      command.Outcome
		text      string
	}{
		"larger":           {half, 3 * rigSize, command.NotDone, "cannot resize vg_san/vm1: it may have been modified because the command lost its exclusive lock"},
		"as large":         {half, rigSize, command.NotDone, "cannot resize vg_san/vm1: it may have been modified because the command lost its exclusive lock"},
		"small already":    {half, rigSize / 2, command.Done, "resized vg_san/vm1 to 4.00 MiB"},
		"had to grow less": {api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize, Shrink: true}, 3 * rigSize, command.NotDone, "cannot resize vg_san/vm1: it was resized by another command"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			v := r.mustAsk(r.a, api.KindVolumeResize, tt.args).comesBack(func() {
				if tt.meanwhile != rigSize {
					v := r.mustAsk(r.b, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: tt.meanwhile, Shrink: true}).end()
					require.Equal(t, command.Done, v.Outcome, v.Reason)
				}
			})
			assert.Equal(t, tt.want, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, tt.text)
			assert.Equal(t, tt.meanwhile, r.size("vg_san/vm1"))
			assert.Equal(t, "off", r.state(r.a, "vg_san/vm1"))
			r.released(r.a)
		})
	}
}

// Where a volume that is to be deleted was zeroed by an earlier command, and has changed since
// this one was asked for, it is not removed unzeroed.
func TestVolumeDeleteOfAnErased(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	eraseRig(r)
	_, err := r.a.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-a-6", "--addtag", "virtlvm.erased=kvm-a-6:8388608", "vg_san/old")
	require.NoError(t, err)
	w := r.mustAsk(r.a, api.KindVolumeDelete, deleteArgs)
	require.Equal(t, command.Done, r.mustAsk(r.b, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}).end().Outcome)
	v := w.end()
	assert.Equal(t, "cannot delete vg_san/old: vg_san/old was replaced or modified after the command was submitted; repeat the command", v.Reason)
	assert.True(t, r.exists("vg_san/old"))
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old after zeroing it"}, r.mustAsk(r.a, api.KindVolumeDelete, deleteArgs).end())
}

// A volume that is all zeros already only loses its tags when it is erased.
func TestVolumeEraseOfAnErased(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	eraseRig(r)
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "blkdiscard", Nth: 9, ExitCode: 1, Stderr: "blkdiscard: BLKDISCARD ioctl failed: Operation not supported\n"})
	require.Equal(t, command.NotDone, r.mustAsk(r.a, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/old", Throttle: 1, Discard: true}).end().Outcome)
	require.Contains(t, r.tags("vg_san/old"), "virtlvm.erased=kvm-a-7:8388608")
	v := r.mustAsk(r.a, api.KindVolumeErase, eraseArgs).end()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "erased vg_san/old (8.00 MiB), resuming at 8.00 MiB"}, v)
	require.True(t, r.exists("vg_san/old"))
	r.zeros(rigSize)
	assert.Empty(t, r.tags("vg_san/old"))
	assert.Equal(t, "off", r.state(r.a, "vg_san/old"))
}

// A deletion that is tried again, since another host does not answer, keeps the volume from
// everybody else. One that has lost it removes nothing: somebody may have written to it.
func TestVolumeDeleteKeepsOthersOut(t *testing.T) {
	suite.Ordinary(t)
	remove, over := api.DeleteArgs{Volume: "vg_san/old"}, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}
	t.Run("tried again", func(t *testing.T) {
		r := newRig(t)
		eraseRig(r)
		w := r.mustAsk(r.a, api.KindVolumeDelete, remove)
		var silent atomic.Bool
		silent.Store(true)
		r.c.Cut.Set(func(_, to, path string) bool { return silent.Load() && to == "kvm-b" && path == api.CallNamed.Path })
		v := w.tries(2)
		require.Equal(t, command.NotYet, v.Outcome, v.Reason)
		_, err := r.ask(r.b, api.KindVolumeCopy, over)
		require.ErrorContains(t, err, "vg_san/old is held exclusively by kvm-a")
		silent.Store(false)
		assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old"}, w.end())
		assert.False(t, r.exists("vg_san/old"))
	})
	t.Run("its host went down", func(t *testing.T) {
		r := newRig(t)
		eraseRig(r)
		w := r.mustAsk(r.a, api.KindVolumeDelete, remove)
		var silent atomic.Bool
		silent.Store(true) // otherwise Start would remove the idle volume at once
		r.c.Cut.Set(func(_, to, path string) bool { return silent.Load() && to == "kvm-b" && path == api.CallNamed.Path })
		v := w.comesBack(func() {
			silent.Store(false)
			require.Equal(t, command.Done, r.mustAsk(r.b, api.KindVolumeCopy, over).end().Outcome)
		})
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "cannot delete vg_san/old: it may have been modified because the command lost its exclusive lock")
		require.True(t, r.exists("vg_san/old"))
		assert.Equal(t, pattern(), r.content("vg_san/old"))
		r.released(r.a)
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
		"create":               {api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/new", Size: rigSize}, "cannot create vg_san/new: it was cancelled: too late"},
		"resize":               {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize}, "cannot resize vg_san/vm1: it was cancelled: too late"},
		"delete":               {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}, "cannot delete vg_san/old: it was cancelled: too late"},
		"attach":               {api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/old"}, "cannot attach vg_san/old to guest vm1: it was cancelled: too late"},
		"detach":               {api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda", Config: true}, "cannot detach disk vda of guest vm1: it was cancelled: too late"},
		"move to another pool": {api.KindVolumeMove, poolArgs, "cannot rename disk vda of guest vm1: it was cancelled: too late"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.pools()
			eraseRig(r)
			before := r.definition()
			w := r.mustAsk(r.a, tt.kind, tt.args)
			w.begun, w.c.Cancelled = true, "too late"
			assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: tt.want}, w.end())
			assert.Equal(t, before, r.definition())
			assert.True(t, r.exists("vg_san/old"))
			assert.False(t, r.exists("vg_san/new"))
			assert.Len(t, r.content("vg_san/vm1"), rigSize)
			r.released(r.a)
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
		api.KindGuestClone:     {cloneArgs, "vg_san/new-vda"},
		api.KindVolumeMove:     {moveArgs, "vg_two/vm1"},
	} {
		t.Run(kind, func(t *testing.T) {
			r := newRig(t)
			fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
			v := r.mustAsk(r.a, kind, tt.args).comesBack(func() { r.tag(tt.to, "virtlvm.incomplete=kvm-b-8") })
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, tt.to+" was kept, because another command has started to write it")
			assert.True(t, r.exists(tt.to))
		})
	}
}

// An erase removes the incomplete tag of one disk. That must not look as if the clone had passed its commit point.
func TestFailedCloneIsNotCompletedAfterAnErase(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	for _, h := range r.c.Hosts {
		define(t, h, "vm1", 1, Disk{Path: "vm1"}, Disk{Path: "data"})
	}
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1})
	v := r.mustAsk(r.a, api.KindGuestClone, cloneArgs).comesBack(func() {
		require.Equal(t, command.Done, r.mustAsk(r.b, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/new-vda"}).end().Outcome)
	})
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.True(t, r.exists("vg_san/new-vda"))
	assert.False(t, r.exists("vg_san/new-vdb"), "it was never copied")
}

// An idle volume is removed without being activated, so lvremove itself must notice what has happened since the checks.
func TestIdleVolumeChangesBeforeItsRemoval(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		meanwhile []string
		refusal   string
	}{
		"it becomes a template":  {[]string{"lvchange", "--addtag", "virtlvm.shared", "vg_san/old"}, "is tagged virtlvm.shared"},
		"another host locks it":  {[]string{"lvchange", "-aey", "vg_san/old"}, "held exclusively by kvm-b"},
		"another volume changes": {[]string{"lvchange", "--addtag", "x", "vg_san/vm1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			eraseRig(r)
			r.a.StopDaemon() // they read At without a lock
			r.b.StopDaemon()
			var disturbed atomic.Bool
			r.c.At.Set(func(_ context.Context, _ *Daemon, p Point) {
				if p.Kind == "change" && strings.HasPrefix(p.What, "lvremove -y -S") && !disturbed.Swap(true) {
					_, err := r.b.Run(tt.meanwhile...)
					assert.NoError(t, err)
				}
			})
			r.a.StartDaemon()
			r.b.StartDaemon()
			v := r.mustAsk(r.a, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}).end()
			require.True(t, disturbed.Load())
			assert.Equal(t, tt.refusal != "", r.exists("vg_san/old"))
			assert.Contains(t, v.Reason, cmp.Or(tt.refusal, "deleted vg_san/old"))
			r.released(r.a)
		})
	}
}
