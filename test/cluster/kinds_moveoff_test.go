package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// movedOff: vm1 is off, and starts from vg_two/vm1 on a; from its old volume nobody starts.
func (r *rig) movedOff(content []byte) {
	r.t.Helper()
	require.Equal(r.t, []string{"virtlvm.command=kvm-a-7"}, r.tags("vg_two/vm1"))
	require.Equal(r.t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
	require.Equal(r.t, "/dev/vg_two/vm1", r.definedAt())
	for _, name := range []string{"vg_san/vm1", "vg_two/vm1"} {
		require.Equal(r.t, "off", r.state(r.a, name))
	}
	require.True(r.t, bytes.Equal(content, r.content("vg_two/vm1")[:len(content)]))
	r.released(r.a)
	require.NoError(r.t, r.b.Virt.Start(ctx, "vm1"))
	require.Equal(r.t, "ex", r.state(r.b, "vg_two/vm1"))
	require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
	require.NoError(r.t, r.a.Virt.Start(ctx, "vm1"))
	require.Equal(r.t, "ex", r.state(r.a, "vg_two/vm1"))
}

// notMovedOff: nothing has happened to vm1.
func (r *rig) notMovedOff() {
	r.t.Helper()
	require.False(r.t, r.exists("vg_two/vm1"))
	require.Equal(r.t, "/dev/vg_san/vm1", r.definedAt())
	r.released(r.a)
	r.sourceIntact()
}

func TestVolumeMoveOff(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	names := []string{}
	for _, target := range w.c.Targets {
		names = append(names, target.Name)
	}
	assert.Equal(t, []string{"vg_san/vm1", "vg_two/vm1", "vm1"}, names)
	gated := 0
	r.jobs["kvm-a"].Gate = func(string, int) {
		gated++
		assert.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))
		assert.Equal(t, "ex", r.state(r.a, "vg_two/vm1"))
		for _, h := range []*Host{r.a, r.b} {
			assert.ErrorContains(t, h.Virt.Start(ctx, "vm1"), "vg_san/vm1 is held")
		}
	}
	v := w.end()
	assert.Equal(t, command.Verdict{
		Outcome: command.Done,
		Reason:  "vg_two/vm1 is a verified copy of vg_san/vm1, and is disk vda of guest vm1; vg_san/vm1 is tagged virtlvm.superseded: delete it when you no longer need it" + alsoOnB("vg_two/vm1"),
	}, v)
	assert.Equal(t, 3, gated)
	assert.Equal(t, command.Done, w.end().Outcome, "asked again")
	r.movedOff(pattern())
}

func TestVolumeMoveOffCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end()
		require.LessOrEqual(t, r.jobs["kvm-a"].Begun(), 1)
		if v.Outcome == command.Done {
			r.movedOff(pattern())
		} else {
			require.Zero(t, r.jobs["kvm-a"].Begun(), "killed at %s: %s", r.kill.hit, v.Reason)
			r.notMovedOff()
		}
	})
}

func TestVolumeMoveOffFails(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
		fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", ExitCode: 1, Stderr: "qemu-img: error while writing at byte 4096: No space left on device\n"})
		v := r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.jobs["kvm-a"].Begun() == 1 {
			require.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: qemu-img: error while writing at byte 4096: No space left on device (exit code 1)", v.Reason)
		}
		r.notMovedOff()
	})
}

func TestVolumeMoveOffCancelled(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
		fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "qemu-img", Match: "convert"})
		w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
		w.tick = func(command.Status) { w.cancel("operator uid 0") }
		v := w.end()
		require.Equal(t, command.NotDone, v.Outcome)
		if r.jobs["kvm-a"].Begun() == 1 {
			require.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: it was cancelled: operator uid 0", v.Reason)
		}
		r.notMovedOff()
	})
}

// What reads differently from what was written is no move.
func TestVolumeMoveOffDiffers(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.jobs["kvm-a"].Gate = func(_ string, step int) {
		if step == 3 { // compare
			f, err := os.OpenFile(r.data("vg_two/vm1"), os.O_WRONLY, 0)
			assert.NoError(t, err)
			_, err = f.WriteAt([]byte{0xff}, 4096)
			assert.NoError(t, err)
			assert.NoError(t, f.Close())
		}
	}
	v := r.mustAsk(r.a, api.KindVolumeMove, moveArgs).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "cannot move vg_san/vm1 to vg_two/vm1: Content mismatch at offset 4096! (exit code 1)", v.Reason)
	r.notMovedOff()
}

// The host dies after the copy and before the move is decided; meanwhile the guest has run
// elsewhere: what was copied is old, and the source stays the real one.
func TestVolumeMoveOffAndTheHostDies(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	r.kill.arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", false)
	w.restart = func() {
		r.a.PowerCut()
		r.expire()
		v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
		require.NoError(t, err)
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "may be the only complete copy")
		require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
		require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
		r.boot()
	}
	v := w.end()
	assert.Equal(t, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", r.kill.hit)
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "the command lost its exclusive lock")
	assert.Contains(t, v.Reason, "may be the only complete copy")
	assert.True(t, r.exists("vg_two/vm1"), "the source might as well have been written over")
	assert.Equal(t, "/dev/vg_san/vm1", r.definedAt())
	assert.Empty(t, r.tags("vg_san/vm1"))
	require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
}

// It dies when the move is decided: it is taken to its end, and until then nobody starts
// from the source.
func TestVolumeMoveOffAndTheHostDiesDecided(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	r.kill.arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", true)
	w.restart = func() {
		r.a.PowerCut()
		r.expire()
		v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
		require.NoError(t, err)
		assert.Equal(t, command.NotYet, v.Outcome)
		assert.Contains(t, v.Reason, "'virtlvm guest start vm1'")
		require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "virtlvm.superseded")
		r.boot()
	}
	assert.Equal(t, command.Done, w.end().Outcome)
	assert.NotEmpty(t, r.kill.hit)
	r.movedOff(pattern())
}

// It dies when the move is decided, and others are told so: they need the source no more. What was
// copied is all there is then.
func TestVolumeMoveOffAndTheSourceGoes(t *testing.T) {
	suite.Ordinary(t)
	tagged := "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []"
	remove := func(r *rig) {
		out, err := r.b.Run("lvremove", "-y", "vg_san/vm1")
		require.NoError(r.t, err, out)
	}
	overwrite := func(r *rig) {
		r.volume("vg_san", "other", rigSize)
		out, err := r.b.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1") // guests are defined with it
		require.NoError(r.t, err, out)
		v := r.mustAsk(r.b, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/other", Destination: "vg_san/vm1", Overwrite: true}).end()
		require.Equal(r.t, command.Done, v.Outcome, v.Reason)
	}
	for name, tt := range map[string]struct {
		at    string
		goes  func(*rig)
		done  bool
		disk  string
		words string
	}{
		"removed":                      {tagged, remove, false, "/dev/vg_san/vm1", "may be the only complete copy"},
		"written over":                 {tagged, overwrite, false, "/dev/vg_san/vm1", "may be the only complete copy"},
		"removed after the copy's tag": {"Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", remove, true, "/dev/vg_two/vm1", "vg_two/vm1 is a verified copy of vg_san/vm1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.mortal()
			w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
			r.kill.arm(0, tt.at, true)
			w.restart = func() {
				r.a.PowerCut()
				r.expire()
				v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
				require.NoError(t, err)
				require.Equal(t, tt.done, v.Outcome == command.Done, v.Reason)
				tt.goes(r)
				if !tt.done {
					v, err = r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
					require.NoError(t, err)
					assert.Contains(t, v.Reason, tt.words)
					assert.NotContains(t, v.Reason, "lvremove")
				}
				r.boot()
			}
			v := w.end()
			require.Equal(t, tt.at, r.kill.hit)
			assert.Equal(t, tt.done, v.Outcome == command.Done, v.Reason)
			assert.Contains(t, v.Reason, tt.words)
			assert.NotContains(t, v.Reason, "lvremove")
			require.True(t, r.exists("vg_two/vm1"))
			assert.True(t, bytes.Equal(pattern(), r.content("vg_two/vm1")))
			assert.Equal(t, tt.disk, r.definedAt())
			r.released(r.a)
		})
	}
}

func TestVolumeMoveOffWhileLibvirtIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.unresponsive.Store(true)
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	tries := 0
	w.tick = func(s command.Status) {
		if s.Where == command.Ended {
			tries++
		}
		r.unresponsive.Store(tries < 5)
	}
	assert.Equal(t, command.Done, w.end().Outcome)
	assert.GreaterOrEqual(t, tries, 5)
	r.movedOff(pattern())
}

func TestVolumeMoveOffToQcow2AndBack(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	args := moveArgs
	args.Format = "qcow2"
	v := r.mustAsk(r.a, api.KindVolumeMove, args).end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "QFI\xfb", string(r.content("vg_two/vm1")[:4]))
	doc := r.definition()
	assert.Equal(t, "qcow2", doc.Disks[0].Source.Format)
	assert.Greater(t, len(r.content("vg_two/vm1")), rigSize, "room for all of it")
	require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))

	v = r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_two/vm1", ToVG: "vg_san", Name: "back", Format: "raw"}).end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, pattern(), r.content("vg_san/back"))
	doc = r.definition()
	assert.Equal(t, "raw", doc.Disks[0].Source.Format)
	assert.Equal(t, "/dev/vg_san/back", doc.Disks[0].Source.Path)
}

// A running guest's disk changes its format on the way, too.
func TestVolumeMoveToQcow2(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	args := moveArgs
	args.Format = "qcow2"
	w := r.mustAsk(r.a, api.KindVolumeMove, args)
	w.tick = func(s command.Status) {
		assert.Equal(t, "QFI\xfb", string(r.content("vg_two/vm1")[:4]))
		r.catchUp(s)
	}
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Greater(t, len(r.content("vg_two/vm1")), rigSize)
	assert.Equal(t, "qcow2", r.definition().Disks[0].Source.Format)
	assert.Equal(t, "ex", r.state(r.a, "vg_two/vm1"))
}

// A volume that no guest has moves as well.
func TestVolumeMoveOfNobody(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "idle", rigSize)
	require.NoError(t, os.WriteFile(r.data("vg_san/idle"), pattern(), 0o600))
	v := r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two", Name: "else"}).end()
	assert.Equal(t, command.Verdict{
		Outcome: command.Done,
		Reason:  "vg_two/else is a verified copy of vg_san/idle; vg_san/idle is tagged virtlvm.superseded: delete it when you no longer need it",
	}, v)
	assert.Equal(t, pattern(), r.content("vg_two/else"))
	_, err := r.ask(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/idle", ToVG: "vg_two"})
	require.EqualError(t, err, "vg_san/idle is tagged virtlvm.superseded: it is outdated because its data was moved to another volume")
}

func TestVolumeMoveToHost(t *testing.T) {
	suite.Ordinary(t)
	to := api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"}
	t.Run("free", func(t *testing.T) {
		r := newRig(t)
		v := r.mustAsk(r.a, api.KindVolumeMove, to).end()
		assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "the lock of vg_san/vm1 is on kvm-b"}, v)
		assert.Equal(t, "ex", r.state(r.b, "vg_san/vm1"))
		v = r.mustAsk(r.a, api.KindVolumeMove, to).end()
		assert.Equal(t, command.Done, v.Outcome, "it is there")
		back := r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"})
		assert.Equal(t, command.Done, back.end().Outcome)
		assert.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))
		assert.Equal(t, "off", r.state(r.b, "vg_san/vm1"))
	})
	t.Run("a host that does not exist", func(t *testing.T) {
		r := newRig(t)
		v := r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-z"}).end()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "host kvm-z is not in the lockspace of vg_san")
	})
	for _, after := range []bool{false, true} {
		for _, at := range []string{"transfer", "lvchange -an vg_san/vm1"} {
			t.Run(fmt.Sprintf("killed at %s, after %v", at, after), func(t *testing.T) {
				r := newRig(t)
				require.Equal(t, command.Done, r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"}).end().Outcome)
				r.mortal()
				w := r.mustAsk(r.a, api.KindVolumeMove, to)
				r.kill.arm(0, at, after)
				v := w.end()
				require.Equal(t, at, r.kill.hit)
				b := r.state(r.b, "vg_san/vm1")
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
	r := newRig(t)
	for tag, want := range map[string]string{
		model.TagShared:                 "vg_san/vm1 is tagged virtlvm.shared (a template or cluster disk) and cannot be moved; copy it with 'virtlvm volume copy'",
		model.TagIncomplete + "kvm-b-3": "vg_san/vm1 is incomplete: command kvm-b-3 is still writing it or has failed; see 'virtlvm command list'",
	} {
		out, err := r.a.Run("lvchange", "--addtag", tag, "vg_san/vm1")
		require.NoError(t, err, out)
		_, err = r.ask(r.a, api.KindVolumeMove, moveArgs)
		require.EqualError(t, err, want)
		out, err = r.a.Run("lvchange", "--deltag", tag, "vg_san/vm1")
		require.NoError(t, err, out)
	}
}

// The daemon is down when the copy has ended, an operator takes the locks, and the guest runs elsewhere: what it wrote
// there counts.
func TestVolumeMoveOffAndTheLocksAreTaken(t *testing.T) {
	suite.Ordinary(t)
	for name, lose := range map[string]func(*rig){
		"by an operator": func(r *rig) {
			for _, name := range []string{"vg_san/vm1", "vg_two/vm1"} {
				out, err := r.a.Run("lvchange", "-an", name)
				require.NoError(r.t, err, out)
			}
		},
		"with the lockspace": func(r *rig) {
			require.NoError(r.t, r.a.LVM.LoseLockspace("vg_san"))
			r.expire()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.mortal()
			w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
			r.kill.arm(0, "Retag vg_two/vm1[virtlvm.pivot=kvm-a-7] []", false)
			w.restart = func() {
				lose(r)
				require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
				require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
				require.NoError(t, r.a.LVM.LockStop("vg_san"))
				require.NoError(t, r.a.LVM.LockStart("vg_san"))
				r.a.StartDaemon()
				settled(t, r.a)
			}
			v := w.end()
			require.NotEmpty(t, r.kill.hit)
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Contains(t, v.Reason, "the command lost its exclusive lock")
			assert.Empty(t, r.tags("vg_san/vm1"))
			require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
			assert.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))
		})
	}
}

// The host dies before its move is decided, and another host moves the volume elsewhere: that the source is old does
// not make this copy the real one.
func TestVolumeMoveOffAndAnotherMovesIt(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	r.kill.arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", false)
	w.restart = func() {
		r.a.PowerCut()
		r.expire()
		v := r.mustAsk(r.b, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Name: "vm1b"}).end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		v, err := r.kind(r.b, api.KindVolumeMove).Investigate(ctx, w.c)
		require.NoError(t, err)
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		r.boot()
	}
	v := w.end()
	require.NotEmpty(t, r.kill.hit)
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Equal(t, "/dev/vg_san/vm1", r.definedAt())
	assert.Equal(t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
}

// The daemon dies when the volume has moved, and what is left of it is used for something else before it is back.
func TestVolumeMoveOffAndTheSourceIsUsedAgain(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	w := r.mustAsk(r.a, api.KindVolumeMove, moveArgs)
	r.kill.arm(0, "Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", true)
	w.restart = func() {
		r.a.StartDaemon()
		settled(t, r.a)
		v, err := r.b.Run("lvchange", "--deltag", "virtlvm.superseded", "vg_san/vm1")
		require.NoError(t, err, v)
	}
	v := w.end()
	require.NotEmpty(t, r.kill.hit)
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Empty(t, r.tags("vg_san/vm1"))
}
