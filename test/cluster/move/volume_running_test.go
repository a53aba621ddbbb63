package move

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// checkMoved: vm1 runs from vg_two/vm1 and will start from there, its old volume is off.
func checkMoved(r *rig.Rig, tags ...string) {
	r.T.Helper()
	require.Equal(r.T, append([]string{"virtlvm.command=kvm-a-7"}, tags...), r.Tags("vg_two/vm1"))
	require.ElementsMatch(r.T, append([]string{"virtlvm.superseded"}, tags...), r.Tags("vg_san/vm1"))
	require.Equal(r.T, "/dev/vg_two/vm1", r.DefinedAt())
	require.Equal(r.T, "ex", r.State(r.A, "vg_two/vm1"))
	require.Equal(r.T, "off", r.State(r.A, "vg_san/vm1"))
	require.Equal(r.T, r.Content("vg_san/vm1"), r.Content("vg_two/vm1"))
	r.Released(r.A)
	// The guest goes on with it: everything is in order when it ends and starts again.
	require.NoError(r.T, r.A.Virt.Destroy(ctx, "vm1"))
	require.Equal(r.T, "off", r.State(r.A, "vg_two/vm1"))
	require.NoError(r.T, r.A.Virt.Start(ctx, "vm1"))
	require.Equal(r.T, "ex", r.State(r.A, "vg_two/vm1"))
	cluster.Define(r.T, r.B, "vm1", 1, cluster.Disk{Path: "vm1"}) // an outdated definition
	err := r.B.Virt.Start(ctx, "vm1")
	require.ErrorContains(r.T, err, "vg_san/vm1 is tagged virtlvm.superseded")
}

// checkNotMoved: nothing has happened to vm1.
func checkNotMoved(r *rig.Rig) {
	r.T.Helper()
	require.False(r.T, r.Exists("vg_two/vm1"))
	require.Empty(r.T, r.Tags("vg_san/vm1"))
	require.Equal(r.T, "/dev/vg_san/vm1", r.DefinedAt())
	require.Equal(r.T, "ex", r.State(r.A, "vg_san/vm1"))
	r.Released(r.A)
	require.NoError(r.T, r.A.Virt.Destroy(ctx, "vm1"))
	require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
}

func TestVolumeMove(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	names := []string{}
	for _, target := range w.Command.Targets {
		names = append(names, target.Name)
	}
	assert.Equal(t, []string{"vg_san/vm1", "vg_two/vm1", "vm1"}, names)
	var seen []string
	w.Tick = func(s command.Status) {
		seen = append(seen, string(s.State)+" "+s.Progress.Phase)
		if len(seen) < 3 {
			// Both volumes are the guest's alone meanwhile.
			assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
			assert.Equal(t, "ex", r.State(r.A, "vg_two/vm1"))
			assert.Empty(t, r.A.Engine().Status(ctx).Problems)
			return
		}
		r.CatchUp(s)
	}
	v := w.End()
	assert.Equal(t, command.Done, v.Outcome)
	assert.Contains(t, v.Reason, "disk vda of guest vm1 is on vg_two/vm1; vg_san/vm1 is inactive and marked as superseded")
	assert.Equal(t, "running mirroring", seen[0])
	assert.Equal(t, command.Done, w.End().Outcome, "asked again")
	checkMoved(r)
}

func TestVolumeMoveCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, (*rig.Rig).StartVM1, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = r.CatchUp
		w.Restart = func() {
			// The guest runs, on whatever volume: nobody starts it once more from the old one,
			// also when the next daemon has given that back and has not gone on with the move.
			const cause = `/vm1 is (held exclusively by kvm-a|tagged virtlvm\.superseded|incomplete: command)`
			require.Regexp(t, cause, r.B.Virt.Start(ctx, "vm1"), "killed at %s", r.Kill.Hit)
			w.Host.StartDaemon()
			cluster.AwaitSettled(t, r.A)
			require.Regexp(t, cause, r.B.Virt.Start(ctx, "vm1"), "killed at %s, and started again", r.Kill.Hit)
		}
		v := w.End()
		if v.Outcome == command.Done {
			checkMoved(r)
		} else {
			require.Zero(t, r.Copies, "killed at %s: %s", r.Kill.Hit, v.Reason)
			checkNotMoved(r)
		}
	})
}

func TestVolumeMoveCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, (*rig.Rig).StartVM1, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = func(command.Status) { w.Cancel("operator uid 0") }
		v := w.End()
		require.Equal(t, command.NotDone, v.Outcome)
		if w.Command.Cancelled != "" {
			require.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: it was cancelled: operator uid 0; guest vm1 continues to use vg_san/vm1",
				v.Reason)
		}
		checkNotMoved(r)
	})
}

// Somebody aborts the job in libvirt, or the disk is full: the guest goes on as it was.
func TestVolumeMoveAborted(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Tick = func(s command.Status) {
		if s.State == command.Running {
			require.NoError(t, r.A.Virt.AbortCopy(ctx, "vm1", "vda"))
		}
	}
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t,
		"cannot move vg_san/vm1 to vg_two/vm1: the block copy ended before it was synchronized; guest vm1 continues to use vg_san/vm1", v.Reason)
	checkNotMoved(r)
}

// libvirt is down while the copy has caught up: nothing is decided until it is back.
func TestVolumeMoveWhileLibvirtIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	tries := 0
	w.Tick = func(s command.Status) {
		if s.State == command.Running {
			r.CatchUp(s)
			r.Unresponsive.Store(true)
			return
		}
		if tries++; tries == 5 {
			r.Unresponsive.Store(false)
		}
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	assert.GreaterOrEqual(t, tries, 5)
	checkMoved(r)
}

func TestVolumeMoveRefusedByLibvirt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Away = api.NewError(api.KindUnreachable, "libvirt cannot be reached")
	r.Unresponsive.Store(true)
	v := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: libvirt cannot be reached; guest vm1 continues to use vg_san/vm1", v.Reason)
	checkNotMoved(r)
}

// libvirt does not say in time whether it copies. What it begins late is this move's all the same.
func TestVolumeMoveBeginsLate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Slow = true
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Tick = r.CatchUp
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	checkMoved(r)
}

func TestVolumeMoveNeverBegins(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Unresponsive.Store(true)
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	v := w.Tries(3)
	require.Equal(t, command.NotYet, v.Outcome, v.Reason)
	require.True(t, r.Exists("vg_two/vm1"))
	r.Unresponsive.Store(false)
	v = w.End()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	checkNotMoved(r)
}

// The guest ends in the middle. Its definition tells where its disk is.
func TestVolumeMoveAndTheGuestEnds(t *testing.T) {
	suite.Ordinary(t)
	t.Run("while it is copied", func(t *testing.T) {
		r := rig.New(t)
		r.StartVM1()
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = func(s command.Status) {
			if s.State == command.Running {
				require.NoError(t, r.A.Virt.Crash(ctx, "vm1"))
			}
		}
		v := w.End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "the guest is not running on this host, and the copy was never synchronized")
		assert.False(t, r.Exists("vg_two/vm1"))
		assert.Equal(t, "/dev/vg_san/vm1", r.DefinedAt())
		cluster.AwaitSettled(t, r.A)
		assert.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
		require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	})
	// The daemon dies at the pivot, and the guest ends before the next one looks.
	pivoting := func(t *testing.T, after bool, between func(*rig.Rig)) (*rig.Rig, *rig.Work) {
		r := rig.New(t)
		r.MakeMortal()
		r.StartVM1()
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = r.CatchUp
		w.Restart = func() {
			if between != nil {
				between(r)
			}
			require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
			r.A.StartDaemon()
		}
		// The call of the pivot is the one that is hit.
		r.Kill.Arm(0, "pivot", after)
		return r, w
	}
	t.Run("after the pivot", func(t *testing.T) {
		r, w := pivoting(t, true, nil)
		v := w.End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, "/dev/vg_two/vm1", r.DefinedAt())
		assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/vm1"))
		assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
		assert.Equal(t, "off", r.State(r.A, "vg_two/vm1"))
		require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	})
	t.Run("before the pivot", func(t *testing.T) {
		r, w := pivoting(t, false, nil)
		v := w.End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "the guest stopped before it had switched")
		assert.Equal(t, []string{"vg_san/vm1"}, r.VolumeNames())
		require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	})
	// The definition alone does not tell somebody else's pivot from a path that was there before, or
	// that somebody has typed: what is copied by half must never pass for the real one.
	for what, do := range map[string]func(r *rig.Rig) error{
		"somebody else's pivot": func(r *rig.Rig) error { return r.A.Virt.Pivot(ctx, "vm1", "vda") },
		"virsh edit": func(r *rig.Rig) error {
			return r.A.Virt.Repoint(ctx, "vm1", "vda", "/dev/vg_san/vm1", "/dev/vg_two/vm1")
		},
	} {
		t.Run("after "+what, func(t *testing.T) {
			r, w := pivoting(t, false, func(r *rig.Rig) { assert.NoError(r.T, do(r)) })
			r.Kill.Arm(0, "Retag vg_two/vm1[virtlvm.pivot=kvm-a-7] []", false)
			v := w.Tries(20)
			assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, "it cannot be determined whether vg_san/vm1 or vg_two/vm1 has the current data")
			assert.Equal(t, "/dev/vg_two/vm1", r.DefinedAt())
			assert.Empty(t, r.Tags("vg_san/vm1"))
			assert.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "vg_two/vm1")
			assert.True(t, r.Exists("vg_two/vm1"))
		})
	}
	t.Run("after the pivot, without a definition", func(t *testing.T) {
		r, w := pivoting(t, true, func(r *rig.Rig) {
			assert.NoError(r.T, os.Remove(filepath.Join(r.A.Dir, "etc/libvirt/qemu/vm1.xml")))
		})
		v := w.Tries(20)
		assert.Equal(t, command.NotYet, v.Outcome)
		assert.True(t, r.Exists("vg_two/vm1"))
	})
}

// libvirtd dies between the pivot and its definition: it is changed by us.
func TestVolumeMoveRepairsTheDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	r.StartVM1()
	r.Kill.Arm(0, "pivot", true)
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Tick = r.CatchUp
	w.Restart = func() {
		require.NoError(t, r.A.Virt.Repoint(ctx, "vm1", "vda", "/dev/vg_two/vm1", "/dev/vg_san/vm1"))
		r.A.StartDaemon()
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	checkMoved(r)
}

// What guests leave is kept for them where that is wanted, but not what a guest that runs has left.
func TestVolumeMoveWhereLocksAreRetained(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.A.Retain.Store(true)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Tick = r.CatchUp
	assert.Equal(t, command.Done, w.End().Outcome)
	r.A.Retain.Store(false)
	checkMoved(r)
}

func TestVolumeMoveQcow2(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), san.Qcow2Image(rig.Size/2, "", ""), 0o600))
	require.NoError(t, os.Truncate(r.Data("vg_san/vm1"), rig.Size))
	_, err := r.A.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1", Format: "qcow2"}))
	require.NoError(t, err)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Tick = func(s command.Status) {
		assert.Equal(t, "QFI\xfb", string(r.Content("vg_two/vm1")[:4]), "made before the copy begins")
		r.CatchUp(s)
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	checkMoved(r, "virtlvm.format=qcow2")
}

func TestVolumeMoveRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "base", rig.Size)
	r.AddVolume("vg_san", "top", rig.Size)
	r.AddVolume("vg_san", "cd", rig.Size)
	r.AddVolume("vg_san", "idle", rig.Size)
	r.AddVolume("vg_two", "taken", rig.Size)
	require.NoError(t, os.WriteFile(r.Data("vg_san/top"), san.Qcow2Image(rig.Size/2, "/dev/vg_san/base", "raw"), 0o600))
	_, err := r.A.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "top", Format: "qcow2"},
		cluster.Disk{Path: "cd", Extra: "<readonly/>"}))
	require.NoError(t, err)
	r.StartVM1()
	for _, tt := range []struct {
		h    *cluster.Host
		args api.MoveArgs
		want string
	}{
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_san"},
			"vg_san/vm1 is already in volume group vg_san; to transfer its lock, specify --to-host",
		},
		{r.A, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_none"}, "volume group vg_none was not found on this host"},
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "taken"},
			"vg_two/taken already exists; specify another name with 'virtlvm volume move vg_san/vm1 --to-vg vg_two --name NAME'",
		},
		{r.A, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "-f"}, `invalid logical volume "-f/vm1": the volume group name begins with a dash`},
		{r.A, api.MoveArgs{Volume: "vg_san/vm1"}, "no destination for vg_san/vm1; specify --to-vg, --to-host or --to-pool"},
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", ToHost: "kvm-b"},
			"cannot move vg_san/vm1 to volume group vg_two and transfer its lock to kvm-b in one command; run two moves",
		},
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"},
			"guest vm1 is running with vg_san/vm1 on kvm-a; move the guest instead: 'virtlvm guest move vm1 --to-host kvm-b'",
		},
		{r.A, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "vmdk"}, `unsupported format "vmdk"; specify raw or qcow2`},
		{
			r.B,
			api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"},
			"vg_san/vm1 is held exclusively by kvm-a; stop the guest that uses it there, or run 'ssh kvm-a lvchange -an vg_san/vm1' if it is unused",
		},
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/top", ToVG: "vg_two", Format: "raw"},
			"vg_san/top has the backing image /dev/vg_san/base; keep its format, or flatten it first with " +
				"'virtlvm volume flatten vg_san/top' (for a file, 'virsh blockpull')",
		},
		{
			r.A,
			api.MoveArgs{Volume: "vg_san/base", ToVG: "vg_two"},
			"vg_san/base is a backing image of disk vdb of guest vm1, which is defined on kvm-a; first make each disk independent with " +
				"'virtlvm volume flatten vm1:vdb' (for a file, 'virsh blockpull'), or remove it from its guest",
		},
		{r.A, api.MoveArgs{Volume: "vg_san/cd", ToVG: "vg_two"}, "disk vdc of guest vm1 (vg_san/cd) cannot be moved: it is readonly"},
	} {
		_, err := r.Ask(tt.h, api.KindVolumeMove, tt.args)
		require.EqualError(t, err, tt.want)
	}

	// The gate would refuse this destination, and the daemon cancels the job as soon as it notices it.
	r.Cluster.WithoutGate()
	r.A.AbortBlockJob.Set(func(context.Context, string, string) error { return nil })
	require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", "/dev/vg_san/cd", "raw"))
	_, err = r.Ask(r.A, api.KindVolumeMove, rig.MoveArgs)
	require.ErrorContains(t, err, "guest vm1 has an active block job")
}

// A guest that has ended, or gone elsewhere, after its disk had moved has moved all the same:
// the daemon may have been killed before it wrote that down.
func TestVolumeMoveFinishedAgain(t *testing.T) {
	suite.Ordinary(t)
	finished := func(t *testing.T) (*rig.Rig, *rig.Work) {
		r := rig.New(t)
		r.StartVM1()
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = r.CatchUp
		require.Equal(t, command.Done, w.End().Outcome)
		return r, w
	}
	t.Run("the guest has ended", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		v := w.End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
		assert.True(t, r.Exists("vg_two/vm1"))
		require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
		assert.Equal(t, "ex", r.State(r.B, "vg_two/vm1"))
	})
	t.Run("it has migrated", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
		v := w.End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
	})
	t.Run("the old volume is in use again", func(t *testing.T) {
		r, w := finished(t)
		cluster.AwaitSettled(t, r.A) // a pass that began before the pivot tags the source too
		out, err := r.A.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1")
		require.NoError(t, err, out)
		v := w.End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Empty(t, r.Tags("vg_san/vm1"))
	})
	t.Run("and the new volume is gone", func(t *testing.T) {
		r, w := finished(t)
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitSettled(t, r.A)
		_, err := r.A.Run("lvremove", "-y", "vg_two/vm1")
		require.NoError(t, err)
		v := w.Tries(2)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "it cannot be determined whether vg_san/vm1 or vg_two/vm1 has the current data")
		assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"), "it is old")
	})
}

// The origin finds out what became of a move from the tags.
func TestVolumeMoveInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	investigate := func() command.Verdict {
		v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, command.NotDone, investigate().Outcome, "nothing made")
	w.Once()
	assert.Equal(t, command.NotYet, investigate().Outcome, "it is held by a host that lives")
	w.Tick = r.CatchUp
	w.End()
	assert.Equal(t, command.Done, investigate().Outcome)
}

// The host dies while the disk is copied: the source is the real one, and stays.
func TestVolumeMoveAndTheHostDies(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	w.Once()
	r.A.PowerCut()
	r.Expire()
	v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "vg_two/vm1 is incomplete")
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))

	// And when it is back, its own daemon cleans up.
	r.BootA()
	v = w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.False(t, r.Exists("vg_two/vm1"))
	assert.True(t, strings.HasSuffix(r.DefinedAt(), "vg_san/vm1"))
}
