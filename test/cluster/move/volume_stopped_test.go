package move

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// movedOff: vm1 is off, and starts from vg_two/vm1 on a; from its old volume nobody starts.
func movedOff(r *rig.Rig, content []byte) {
	r.T.Helper()
	require.Equal(r.T, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/vm1"))
	require.Equal(r.T, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
	require.Equal(r.T, "/dev/vg_two/vm1", r.DefinedAt())
	for _, name := range []string{"vg_san/vm1", "vg_two/vm1"} {
		require.Equal(r.T, "off", r.State(r.A, name))
	}
	require.True(r.T, bytes.Equal(content, r.Content("vg_two/vm1")[:len(content)]))
	r.Released(r.A)
	require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
	require.Equal(r.T, "ex", r.State(r.B, "vg_two/vm1"))
	require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
	require.NoError(r.T, r.A.Virt.Start(ctx, "vm1"))
	require.Equal(r.T, "ex", r.State(r.A, "vg_two/vm1"))
}

// notMovedOff: nothing has happened to vm1.
func notMovedOff(r *rig.Rig) {
	r.T.Helper()
	require.False(r.T, r.Exists("vg_two/vm1"))
	require.Equal(r.T, "/dev/vg_san/vm1", r.DefinedAt())
	r.Released(r.A)
	r.SourceIntact()
}

func TestVolumeMoveOff(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	names := []string{}
	for _, target := range w.Command.Targets {
		names = append(names, target.Name)
	}
	assert.Equal(t, []string{"vg_san/vm1", "vg_two/vm1", "vm1"}, names)
	gated := 0
	r.Jobs["kvm-a"].Gate = func(string, int) {
		gated++
		assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
		assert.Equal(t, "ex", r.State(r.A, "vg_two/vm1"))
		for _, h := range []*cluster.Host{r.A, r.B} {
			assert.ErrorContains(t, h.Virt.Start(ctx, "vm1"), "vg_san/vm1 is held")
		}
	}
	v := w.End()
	assert.Equal(t, command.Verdict{
		Outcome: command.Done,
		Reason: "vg_two/vm1 is a verified copy of vg_san/vm1, and is disk vda of guest vm1; vg_san/vm1 is marked as superseded: " +
			"delete it when you no longer need it" + rig.AlsoOnB("vg_two/vm1"),
	}, v)
	assert.Equal(t, 3, gated)
	assert.Equal(t, command.Done, w.End().Outcome, "asked again")
	movedOff(r, rig.Pattern())
}

func TestVolumeMoveOffCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End()
		require.LessOrEqual(t, r.Jobs["kvm-a"].Begun(), 1)
		if v.Outcome == command.Done {
			movedOff(r, rig.Pattern())
		} else {
			require.Zero(t, r.Jobs["kvm-a"].Begun(), "killed at %s: %s", r.Kill.Hit, v.Reason)
			notMovedOff(r)
		}
	})
}

func TestVolumeMoveOffFails(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1,
			Stderr: "qemu-img: error while writing at byte 4096: No space left on device\n",
		})
		v := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.Jobs["kvm-a"].Begun() == 1 {
			require.Equal(t,
				"cannot move vg_san/vm1 to vg_two/vm1: qemu-img: error while writing at byte 4096: No space left on device (exit code 1)", v.Reason)
		}
		notMovedOff(r)
	})
}

func TestVolumeMoveOffCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
		w.Tick = func(command.Status) { w.Cancel("operator uid 0") }
		v := w.End()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.Jobs["kvm-a"].Begun() == 1 {
			require.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: it was cancelled: operator uid 0", v.Reason)
		}
		notMovedOff(r)
	})
}

// What reads differently from what was written is no move.
func TestVolumeMoveOffDiffers(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Jobs["kvm-a"].Gate = func(_ string, step int) {
		if step == 3 { // compare
			f, err := os.OpenFile(r.Data("vg_two/vm1"), os.O_WRONLY, 0)
			assert.NoError(t, err)
			_, err = f.WriteAt([]byte{0xff}, 4096)
			assert.NoError(t, err)
			assert.NoError(t, f.Close())
		}
	}
	v := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: Content mismatch at offset 4096! (exit code 1)", v.Reason)
	notMovedOff(r)
}

// The host dies after the copy and before the move is decided; meanwhile the guest has run
// elsewhere: what was copied is old, and the source stays the real one.
func TestVolumeMoveOffAndTheHostDies(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	r.Kill.Arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", false)
	w.Restart = func() {
		r.A.PowerCut()
		r.Expire()
		v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
		require.NoError(t, err)
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "may be the only complete copy")
		require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
		require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
		r.BootA()
	}
	v := w.End()
	assert.Equal(t, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", r.Kill.Hit)
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "the command lost its exclusive lock")
	assert.Contains(t, v.Reason, "may be the only complete copy")
	assert.True(t, r.Exists("vg_two/vm1"), "the source might as well have been written over")
	assert.Equal(t, "/dev/vg_san/vm1", r.DefinedAt())
	assert.Empty(t, r.Tags("vg_san/vm1"))
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
}

// It dies when the move is decided: it is taken to its end, and until then nobody starts
// from the source.
func TestVolumeMoveOffAndTheHostDiesDecided(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	r.Kill.Arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", true)
	w.Restart = func() {
		r.A.PowerCut()
		r.Expire()
		v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
		require.NoError(t, err)
		assert.Equal(t, command.NotYet, v.Outcome)
		assert.Contains(t, v.Reason, "'virtlvm guest start vm1'")
		require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "virtlvm.superseded")
		r.BootA()
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	assert.NotEmpty(t, r.Kill.Hit)
	movedOff(r, rig.Pattern())
}

// It dies when the move is decided, and others are told so: they need the source no more. What was
// copied is all there is then.
func TestVolumeMoveOffAndTheSourceGoes(t *testing.T) {
	suite.Ordinary(t)
	tagged := "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []"
	remove := func(r *rig.Rig) {
		out, err := r.B.Run("lvremove", "-y", "vg_san/vm1")
		require.NoError(r.T, err, out)
	}
	overwrite := func(r *rig.Rig) {
		r.AddVolume("vg_san", "other", rig.Size)
		out, err := r.B.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1") // guests are defined with it
		require.NoError(r.T, err, out)
		v := r.MustAsk(r.B, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/other", Destination: "vg_san/vm1", Overwrite: true}).End()
		require.Equal(r.T, command.Done, v.Outcome, v.Reason)
	}
	for name, tt := range map[string]struct {
		at    string
		goes  func(*rig.Rig)
		done  bool
		disk  string
		words string
	}{
		"removed":      {tagged, remove, false, "/dev/vg_san/vm1", "may be the only complete copy"},
		"written over": {tagged, overwrite, false, "/dev/vg_san/vm1", "may be the only complete copy"},
		"removed after the copy's tag": {
			"Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", remove, true, "/dev/vg_two/vm1",
			"vg_two/vm1 is a verified copy of vg_san/vm1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.MakeMortal()
			w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
			r.Kill.Arm(0, tt.at, true)
			w.Restart = func() {
				r.A.PowerCut()
				r.Expire()
				v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
				require.NoError(t, err)
				require.Equal(t, tt.done, v.Outcome == command.Done, v.Reason)
				tt.goes(r)
				if !tt.done {
					v, err = r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
					require.NoError(t, err)
					assert.Contains(t, v.Reason, tt.words)
					assert.NotContains(t, v.Reason, "lvremove")
				}
				r.BootA()
			}
			v := w.End()
			require.Equal(t, tt.at, r.Kill.Hit)
			assert.Equal(t, tt.done, v.Outcome == command.Done, v.Reason)
			assert.Contains(t, v.Reason, tt.words)
			assert.NotContains(t, v.Reason, "lvremove")
			require.True(t, r.Exists("vg_two/vm1"))
			assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_two/vm1")))
			assert.Equal(t, tt.disk, r.DefinedAt())
			r.Released(r.A)
		})
	}
}

func TestVolumeMoveOffWhileLibvirtIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Unresponsive.Store(true)
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	tries := 0
	w.Tick = func(s command.Status) {
		if s.State == command.Ended {
			tries++
		}
		r.Unresponsive.Store(tries < 5)
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	assert.GreaterOrEqual(t, tries, 5)
	movedOff(r, rig.Pattern())
}

func TestVolumeMoveOffToQcow2AndBack(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	args := rig.MoveArgs
	args.Format = "qcow2"
	v := r.MustAsk(r.A, api.KindVolumeMove, args).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "QFI\xfb", string(r.Content("vg_two/vm1")[:4]))
	doc := r.Definition()
	assert.Equal(t, "qcow2", doc.Disks[0].Source.Format)
	assert.Greater(t, len(r.Content("vg_two/vm1")), rig.Size, "room for all of it")
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))

	v = r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_two/vm1", ToVG: "vg_san", Name: "back", Format: "raw"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, rig.Pattern(), r.Content("vg_san/back"))
	doc = r.Definition()
	assert.Equal(t, "raw", doc.Disks[0].Source.Format)
	assert.Equal(t, "/dev/vg_san/back", doc.Disks[0].Source.Path)
}

// A running guest's disk changes its format on the way, too.
func TestVolumeMoveToQcow2(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	args := rig.MoveArgs
	args.Format = "qcow2"
	w := r.MustAsk(r.A, api.KindVolumeMove, args)
	w.Tick = func(s command.Status) {
		assert.Equal(t, "QFI\xfb", string(r.Content("vg_two/vm1")[:4]))
		r.CatchUp(s)
	}
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Greater(t, len(r.Content("vg_two/vm1")), rig.Size)
	assert.Equal(t, "qcow2", r.Definition().Disks[0].Source.Format)
	assert.Equal(t, "ex", r.State(r.A, "vg_two/vm1"))
}

// A volume that no guest has moves as well.
func TestVolumeMoveOfNobody(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "idle", rig.Size)
	require.NoError(t, os.WriteFile(r.Data("vg_san/idle"), rig.Pattern(), 0o600))
	v := r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two", Name: "else"}).End()
	assert.Equal(t, command.Verdict{
		Outcome: command.Done,
		Reason:  "vg_two/else is a verified copy of vg_san/idle; vg_san/idle is marked as superseded: delete it when you no longer need it",
	}, v)
	assert.Equal(t, rig.Pattern(), r.Content("vg_two/else"))
	_, err := r.Ask(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two"})
	require.EqualError(t, err, "vg_san/idle is outdated: a move, restore or commit has superseded it; for the current "+
		"disk, specify vg_two/else")
}

func TestVolumeMoveToHost(t *testing.T) {
	suite.Ordinary(t)
	to := api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"}
	t.Run("free", func(t *testing.T) {
		r := rig.New(t)
		v := r.MustAsk(r.A, api.KindVolumeMove, to).End()
		assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "the lock of vg_san/vm1 is on kvm-b"}, v)
		assert.Equal(t, "ex", r.State(r.B, "vg_san/vm1"))
		v = r.MustAsk(r.A, api.KindVolumeMove, to).End()
		assert.Equal(t, command.Done, v.Outcome, "it is there")
		back := r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"})
		assert.Equal(t, command.Done, back.End().Outcome)
		assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
		assert.Equal(t, "off", r.State(r.B, "vg_san/vm1"))
	})
	t.Run("a host that does not exist", func(t *testing.T) {
		r := rig.New(t)
		v := r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-z"}).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "host kvm-z is not in the lockspace of vg_san")
	})
	for _, after := range []bool{false, true} {
		for _, at := range []string{"transfer", "lvchange -an vg_san/vm1"} {
			t.Run(fmt.Sprintf("killed at %s, after %v", at, after), func(t *testing.T) {
				r := rig.New(t)
				require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"}).End().Outcome)
				r.MakeMortal()
				w := r.MustAsk(r.A, api.KindVolumeMove, to)
				r.Kill.Arm(0, at, after)
				v := w.End()
				require.Equal(t, at, r.Kill.Hit)
				b := r.State(r.B, "vg_san/vm1")
				require.Equal(t, v.Outcome == command.Done, b == "ex", "%s: %s", b, v.Reason)
				if v.Outcome == command.NotDone {
					require.Contains(t, v.Reason, "the lock of vg_san/vm1 is not on kvm-b: ")
				}
			})
		}
	}
}

func TestVolumeMoveRefusesContent(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	for tag, want := range map[string]string{
		model.TagShared: "vg_san/vm1 is a template or cluster disk and cannot be moved; " +
			"copy it with 'virtlvm volume copy vg_san/vm1 VG/LV'",
		model.TagIncomplete +
			"kvm-b-3": "vg_san/vm1 is incomplete: command kvm-b-3 is still writing it or has failed; see 'virtlvm command list'",
	} {
		out, err := r.A.Run("lvchange", "--addtag", tag, "vg_san/vm1")
		require.NoError(t, err, out)
		_, err = r.Ask(r.A, api.KindVolumeMove, rig.MoveArgs)
		require.EqualError(t, err, want)
		out, err = r.A.Run("lvchange", "--deltag", tag, "vg_san/vm1")
		require.NoError(t, err, out)
	}
}

// The daemon is down when the copy has ended, an operator takes the locks, and the guest runs elsewhere: what it wrote
// there counts.
func TestVolumeMoveOffAndTheLocksAreTaken(t *testing.T) {
	suite.Ordinary(t)
	for name, lose := range map[string]func(*rig.Rig){
		"by an operator": func(r *rig.Rig) {
			for _, name := range []string{"vg_san/vm1", "vg_two/vm1"} {
				out, err := r.A.Run("lvchange", "-an", name)
				require.NoError(r.T, err, out)
			}
		},
		"with the lockspace": func(r *rig.Rig) {
			require.NoError(r.T, r.A.LVM.LoseLockspace("vg_san"))
			r.Expire()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.MakeMortal()
			w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
			r.Kill.Arm(0, "Retag vg_two/vm1[virtlvm.pivot=kvm-a-7] []", false)
			w.Restart = func() {
				lose(r)
				require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
				require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
				require.NoError(t, r.A.LVM.LockStop("vg_san"))
				require.NoError(t, r.A.LVM.LockStart("vg_san"))
				r.A.StartDaemon()
				cluster.AwaitSettled(t, r.A)
			}
			v := w.End()
			require.NotEmpty(t, r.Kill.Hit)
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, "the command lost its exclusive lock")
			assert.Empty(t, r.Tags("vg_san/vm1"))
			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
		})
	}
}

// The host dies before its move is decided, and another host moves the volume elsewhere: that the source is old does
// not make this copy the real one.
func TestVolumeMoveOffAndAnotherMovesIt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	r.Kill.Arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", false)
	w.Restart = func() {
		r.A.PowerCut()
		r.Expire()
		v := r.MustAsk(r.B, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "vm1b"}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		v, err := r.Kind(r.B, api.KindVolumeMove).Investigate(ctx, w.Command)
		require.NoError(t, err)
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		r.BootA()
	}
	v := w.End()
	require.NotEmpty(t, r.Kill.Hit)
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Equal(t, "/dev/vg_san/vm1", r.DefinedAt())
	assert.Equal(t, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
}

// The daemon dies when the volume has moved, and what is left of it is used for something else before it is back.
func TestVolumeMoveOffAndTheSourceIsUsedAgain(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	r.Kill.Arm(0, "Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", true)
	w.Restart = func() {
		r.A.StartDaemon()
		cluster.AwaitSettled(t, r.A)
		v, err := r.B.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1")
		require.NoError(t, err, v)
	}
	v := w.End()
	require.NotEmpty(t, r.Kill.Hit)
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Empty(t, r.Tags("vg_san/vm1"))
}
