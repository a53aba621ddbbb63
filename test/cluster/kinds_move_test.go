package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// moved: vm1 runs from vg_two/vm1 and will start from there, its old volume is off.
func (r *rig) moved(tags ...string) {
	r.t.Helper()
	require.Equal(r.t, append([]string{"virtlvm.command=kvm-a-7"}, tags...), r.tags("vg_two/vm1"))
	require.ElementsMatch(r.t, append([]string{"virtlvm.superseded"}, tags...), r.tags("vg_san/vm1"))
	require.Equal(r.t, "/dev/vg_two/vm1", r.definedAt())
	require.Equal(r.t, "ex", r.state(r.a, "vg_two/vm1"))
	require.Equal(r.t, "off", r.state(r.a, "vg_san/vm1"))
	require.Equal(r.t, r.content("vg_san/vm1"), r.content("vg_two/vm1"))
	r.released(r.a)
	// The guest goes on with it: everything is in order when it ends and starts again.
	require.NoError(r.t, r.a.Virt.Destroy(ctx, "vm1"))
	require.Equal(r.t, "off", r.state(r.a, "vg_two/vm1"))
	require.NoError(r.t, r.a.Virt.Start(ctx, "vm1"))
	require.Equal(r.t, "ex", r.state(r.a, "vg_two/vm1"))
	define(r.t, r.b, "vm1", 1, Disk{Path: "vm1"}) // an outdated definition
	err := r.b.Virt.Start(ctx, "vm1")
	require.ErrorContains(r.t, err, "vg_san/vm1 is tagged virtlvm.superseded")
}

// notMoved: nothing has happened to vm1.
func (r *rig) notMoved() {
	r.t.Helper()
	require.False(r.t, r.exists("vg_two/vm1"))
	require.Empty(r.t, r.tags("vg_san/vm1"))
	require.Equal(r.t, "/dev/vg_san/vm1", r.definedAt())
	require.Equal(r.t, "ex", r.state(r.a, "vg_san/vm1"))
	r.released(r.a)
	require.NoError(r.t, r.a.Virt.Destroy(ctx, "vm1"))
	require.NoError(r.t, r.b.Virt.Start(ctx, "vm1"))
}

func TestVolumeMove(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	names := []string{}
	for _, target := range w.c.Targets {
		names = append(names, target.Name)
	}
	assert.Equal(t, []string{"vg_san/vm1", "vg_two/vm1", "vm1"}, names)
	var seen []string
	w.tick = func(s command.Status) {
		seen = append(seen, string(s.Where)+" "+s.Progress.Phase)
		if len(seen) < 3 {
			// Both volumes are the guest's alone meanwhile.
			assert.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))
			assert.Equal(t, "ex", r.state(r.a, "vg_two/vm1"))
			assert.Empty(t, r.a.Engine().Status(ctx).Problems)
			return
		}
		r.catchUp(s)
	}
	v := w.end()
	assert.Equal(t, command.Done, v.Outcome)
	assert.Contains(t, v.Reason, "disk vda of guest vm1 is on vg_two/vm1; vg_san/vm1 is inactive and tagged virtlvm.superseded")
	assert.Equal(t, "running copying", seen[0])
	assert.Equal(t, command.Done, w.end().Outcome, "asked again")
	r.moved()
}

func TestVolumeMoveCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, (*rig).startVM1, func(t *testing.T, r *rig) {
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = r.catchUp
		w.restart = func() {
			// The guest runs, on whatever volume: nobody starts it once more from the old one,
			// also when the next daemon has given that back and has not gone on with the move.
			require.Error(t, r.b.Virt.Start(ctx, "vm1"), "killed at %s", r.kill.hit)
			w.h.StartDaemon()
			settled(t, r.a)
			require.Error(t, r.b.Virt.Start(ctx, "vm1"), "killed at %s, and started again", r.kill.hit)
		}
		v := w.end()
		if v.Outcome == command.Done {
			r.moved()
		} else {
			require.Zero(t, r.copies, "killed at %s: %s", r.kill.hit, v.Reason)
			r.notMoved()
		}
	})
}

func TestVolumeMoveCancelled(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, (*rig).startVM1, func(t *testing.T, r *rig) {
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = func(command.Status) { w.cancel("operator uid 0") }
		v := w.end()
		require.Equal(t, command.NotDone, v.Outcome)
		if w.c.Cancelled != "" {
			require.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: it was cancelled: operator uid 0; guest vm1 continues to use vg_san/vm1", v.Reason)
		}
		r.notMoved()
	})
}

// Somebody aborts the job in libvirt, or the disk is full: the guest goes on as it was.
func TestVolumeMoveAborted(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.tick = func(s command.Status) {
		if s.Where == command.Running {
			require.NoError(t, r.a.Virt.AbortCopy(ctx, "vm1", "vda"))
		}
	}
	v := w.end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: the block copy ended before it was synchronized; guest vm1 continues to use vg_san/vm1", v.Reason)
	r.notMoved()
}

// libvirt is down while the copy has caught up: nothing is decided until it is back.
func TestVolumeMoveWhileLibvirtIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	tries := 0
	w.tick = func(s command.Status) {
		if s.Where == command.Running {
			r.catchUp(s)
			r.unresponsive.Store(true)
			return
		}
		if tries++; tries == 5 {
			r.unresponsive.Store(false)
		}
	}
	assert.Equal(t, command.Done, w.end().Outcome)
	assert.GreaterOrEqual(t, tries, 5)
	r.moved()
}

func TestVolumeMoveRefusedByLibvirt(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.away = api.NewError(api.KindUnreachable, "libvirt cannot be reached")
	r.unresponsive.Store(true)
	v := r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: libvirt cannot be reached; guest vm1 continues to use vg_san/vm1", v.Reason)
	r.notMoved()
}

// libvirt does not say in time whether it copies. What it begins late is this move's all the same.
func TestVolumeMoveBeginsLate(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.slow = true
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.tick = r.catchUp
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	r.moved()
}

func TestVolumeMoveNeverBegins(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.unresponsive.Store(true)
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	v := w.tries(3)
	require.Equal(t, command.NotYet, v.Outcome, v.Reason)
	require.True(t, r.exists("vg_two/vm1"))
	r.unresponsive.Store(false)
	v = w.end()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	r.notMoved()
}

// The guest ends in the middle. Its definition tells where its disk is.
func TestVolumeMoveAndTheGuestEnds(t *testing.T) {
	suite.Ordinary(t)
	t.Run("while it is copied", func(t *testing.T) {
		r := newRig(t)
		r.startVM1()
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = func(s command.Status) {
			if s.Where == command.Running {
				require.NoError(t, r.a.Virt.Crash(ctx, "vm1"))
			}
		}
		v := w.end()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "the guest is not running on this host, and the copy was never synchronized")
		assert.False(t, r.exists("vg_two/vm1"))
		assert.Equal(t, "/dev/vg_san/vm1", r.definedAt())
		settled(t, r.a)
		assert.Equal(t, "off", r.state(r.a, "vg_san/vm1"))
		require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	})
	// The daemon dies at the pivot, and the guest ends before the next one looks.
	pivoting := func(t *testing.T, after bool, between func(*rig)) (*rig, *work) {
		r := newRig(t)
		r.mortal()
		r.startVM1()
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = r.catchUp
		w.restart = func() {
			if between != nil {
				between(r)
			}
			require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
			r.a.StartDaemon()
		}
		// The call of the pivot is the one that is hit.
		r.kill.arm(0, "pivot", after)
		return r, w
	}
	t.Run("after the pivot", func(t *testing.T) {
		r, w := pivoting(t, true, nil)
		v := w.end()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, "/dev/vg_two/vm1", r.definedAt())
		assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.tags("vg_two/vm1"))
		assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
		assert.Equal(t, "off", r.state(r.a, "vg_two/vm1"))
		require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
	})
	t.Run("before the pivot", func(t *testing.T) {
		r, w := pivoting(t, false, nil)
		v := w.end()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "the guest stopped before it had switched")
		assert.Equal(t, []string{"vg_san/vm1"}, r.volumeNames())
		require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	})
	// The definition alone does not tell somebody else's pivot from a path that was there before, or
	// that somebody has typed: what is copied by half must never pass for the real one.
	for what, do := range map[string]func(r *rig) error{
		"somebody else's pivot": func(r *rig) error { return r.a.Virt.Pivot(ctx, "vm1", "vda") },
		"virsh edit":            func(r *rig) error { return r.a.Virt.Repoint(ctx, "vm1", "vda", "/dev/vg_san/vm1", "/dev/vg_two/vm1") },
	} {
		t.Run("after "+what, func(t *testing.T) {
			r, w := pivoting(t, false, func(r *rig) { assert.NoError(r.t, do(r)) })
			r.kill.arm(0, "Retag vg_two/vm1[virtlvm.pivot=kvm-a-7] []", false)
			v := w.tries(20)
			assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, "it cannot be determined whether vg_san/vm1 or vg_two/vm1 has the current data")
			assert.Equal(t, "/dev/vg_two/vm1", r.definedAt())
			assert.Empty(t, r.tags("vg_san/vm1"))
			assert.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "vg_two/vm1")
			assert.True(t, r.exists("vg_two/vm1"))
		})
	}
	t.Run("after the pivot, without a definition", func(t *testing.T) {
		r, w := pivoting(t, true, func(r *rig) {
			assert.NoError(r.t, os.Remove(filepath.Join(r.a.dir, "etc/libvirt/qemu/vm1.xml")))
		})
		v := w.tries(20)
		assert.Equal(t, command.NotYet, v.Outcome)
		assert.True(t, r.exists("vg_two/vm1"))
	})
}

// libvirtd dies between the pivot and its definition: it is changed by us.
func TestVolumeMoveRepairsTheDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	r.startVM1()
	r.kill.arm(0, "pivot", true)
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.tick = r.catchUp
	w.restart = func() {
		require.NoError(t, r.a.Virt.Repoint(ctx, "vm1", "vda", "/dev/vg_two/vm1", "/dev/vg_san/vm1"))
		r.a.StartDaemon()
	}
	assert.Equal(t, command.Done, w.end().Outcome)
	r.moved()
}

// What guests leave is kept for them where that is wanted, but not what a guest that runs has left.
func TestVolumeMoveWhereLocksAreRetained(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.a.retain.Store(true)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.tick = r.catchUp
	assert.Equal(t, command.Done, w.end().Outcome)
	r.a.retain.Store(false)
	r.moved()
}

func TestVolumeMoveQcow2(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), san.Qcow2Image(rigSize/2, "", ""), 0o600))
	require.NoError(t, os.Truncate(r.data("vg_san/vm1"), rigSize))
	_, err := r.a.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1", Format: "qcow2"}))
	require.NoError(t, err)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.tick = func(s command.Status) {
		assert.Equal(t, "QFI\xfb", string(r.content("vg_two/vm1")[:4]), "made before the copy begins")
		r.catchUp(s)
	}
	assert.Equal(t, command.Done, w.end().Outcome)
	r.moved("virtlvm.format=qcow2")
}

func TestVolumeMoveRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "base", rigSize)
	r.volume("vg_san", "top", rigSize)
	r.volume("vg_san", "cd", rigSize)
	r.volume("vg_san", "idle", rigSize)
	r.volume("vg_two", "taken", rigSize)
	require.NoError(t, os.WriteFile(r.data("vg_san/top"), san.Qcow2Image(rigSize/2, "/dev/vg_san/base", "raw"), 0o600))
	_, err := r.a.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "top", Format: "qcow2"}, Disk{Path: "cd", Extra: "<readonly/>"}))
	require.NoError(t, err)
	r.startVM1()
	for _, tt := range []struct {
		h    *Host
		args api.MoveArgs
		want string
	}{
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_san"}, "vg_san/vm1 is already in volume group vg_san; to transfer its lock, specify --to-host"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_none"}, "volume group vg_none was not found on this host"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "taken"}, "vg_two/taken already exists; specify another name with 'virtlvm volume move --name'"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "-f"}, `invalid logical volume "-f/vm1": the volume group name begins with a dash`},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1"}, "no destination for vg_san/vm1; specify --to-vg, --to-host or --to-pool"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", ToHost: "kvm-b"}, "cannot move vg_san/vm1 to volume group vg_two and transfer its lock to kvm-b in one command; run two moves"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"}, "guest vm1 is running with vg_san/vm1 on kvm-a; move the guest instead: 'virtlvm guest move vm1 --to-host kvm-b'"},
		{r.a, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "vmdk"}, `unsupported format "vmdk"; specify raw or qcow2`},
		{r.b, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"}, "vg_san/vm1 is held exclusively by kvm-a; stop the guest that uses it there, or run 'lvchange -an vg_san/vm1' on kvm-a if it is unused"},
		{r.a, api.MoveArgs{Volume: "vg_san/top", ToVG: "vg_two", Format: "raw"}, "vg_san/top has the backing image /dev/vg_san/base; keep its format, or flatten it first with 'virtlvm volume flatten' (for a file, 'virsh blockpull')"},
		{r.a, api.MoveArgs{Volume: "vg_san/base", ToVG: "vg_two"}, "vg_san/base is a backing image of disk vdb of guest vm1, which is defined on kvm-a; flatten that disk ('virtlvm volume flatten', or 'virsh blockpull' for a file) or remove it from the guest first"},
		{r.a, api.MoveArgs{Volume: "vg_san/cd", ToVG: "vg_two"}, "disk vdc of guest vm1 (vg_san/cd) cannot be moved: it is readonly"},
	} {
		_, err := r.ask(tt.h, api.KindVolumeMove, tt.args)
		require.EqualError(t, err, tt.want)
	}
	r.c.WithoutGate() // it would refuse this destination
	require.NoError(t, r.a.Virt.BlockCopy(ctx, "vm1", "vda", "/dev/vg_san/cd", "raw"))
	_, err = r.ask(r.a, api.KindVolumeMove, moveArgs)
	require.ErrorContains(t, err, "guest vm1 has an active block job")
}

// A guest that has ended, or gone elsewhere, after its disk had moved has moved all the same:
// the daemon may have been killed before it wrote that down.
func TestVolumeMoveFinishedAgain(t *testing.T) {
	suite.Ordinary(t)
	finished := func(t *testing.T) (*rig, *work) {
		r := newRig(t)
		r.startVM1()
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = r.catchUp
		require.Equal(t, command.Done, w.end().Outcome)
		return r, w
	}
	t.Run("the guest has ended", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
		v := w.end()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
		assert.True(t, r.exists("vg_two/vm1"))
		require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
		assert.Equal(t, "ex", r.state(r.b, "vg_two/vm1"))
	})
	t.Run("it has migrated", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
		v := w.end()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
	})
	t.Run("the old volume is in use again", func(t *testing.T) {
		r, w := finished(t)
		settled(t, r.a) // a pass that began before the pivot tags the source too
		out, err := r.a.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1")
		require.NoError(t, err, out)
		v := w.end()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Empty(t, r.tags("vg_san/vm1"))
	})
	t.Run("and the new volume is gone", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
		settled(t, r.a)
		_, err := r.a.Run("lvremove", "-y", "vg_two/vm1")
		require.NoError(t, err)
		v := w.tries(2)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "it cannot be determined whether vg_san/vm1 or vg_two/vm1 has the current data")
		assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"), "it is old")
	})
}

// The origin finds out what became of a move from the tags.
func TestVolumeMoveInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	investigate := func() command.Verdict {
		v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, command.NotDone, investigate().Outcome, "nothing made")
	w.once()
	assert.Equal(t, command.NotYet, investigate().Outcome, "it is held by a host that lives")
	w.tick = r.catchUp
	w.end()
	assert.Equal(t, command.Done, investigate().Outcome)
}

// The host dies while the disk is copied: the source is the real one, and stays.
func TestVolumeMoveAndTheHostDies(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	w.once()
	r.a.PowerCut()
	r.expire()
	v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "vg_two/vm1 is incomplete")
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))

	// And when it is back, its own daemon cleans up.
	r.boot()
	v = w.end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.False(t, r.exists("vg_two/vm1"))
	assert.True(t, strings.HasSuffix(r.definedAt(), "vg_san/vm1"))
}
