package volume

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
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

const eraseStep = 1 << 20

// fault that ends the nth step.
func brokenStep(n int) san.Fault {
	return san.Fault{
		Kind: san.FaultExit, Tool: "blkdiscard", Match: fmt.Sprint("--offset ", (n-1)*eraseStep), ExitCode: 1,
		Stderr: "blkdiscard: /dev/vg_san/old: BLKZEROOUT ioctl failed: Input/output error\n",
	}
}

func TestVolumeErase(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	data := r.Data("vg_san/old")
	w := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs)
	r.Jobs["kvm-a"].Gate = func(string, int) {
		assert.Equal(t, "ex", r.A.Mode("old"))
		assert.Equal(t, []string{"virtlvm.erased=kvm-a-7:0", "virtlvm.incomplete=kvm-a-7"}, sorted(r.Tags("vg_san/old")))
	}
	v := w.End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "erased vg_san/old (8.00 MiB)"}, v)
	r.Zeros(rig.Size)
	assert.Equal(t, data, r.Data("vg_san/old"), "the same volume")
	assert.Empty(t, r.Tags("vg_san/old"))
	assert.Equal(t, "off", r.State(r.A, "vg_san/old"))
	r.Released(r.A)
	assert.Equal(t, command.Done, w.End().Outcome, "asked again")
	r.SourceIntact()
}

func sorted(all []string) []string { return slices.Sorted(slices.Values(all)) }

func TestVolumeDelete(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		args      api.DeleteArgs
		zeroFirst string
		want      string
		jobs      int
	}{
		"as it is":       {api.DeleteArgs{Volume: "vg_san/old"}, "vg_two", "deleted vg_san/old", 0},
		"zeroed":         {rig.DeleteArgs, "", "deleted vg_san/old after zeroing it", 1},
		"zero_on_delete": {api.DeleteArgs{Volume: "vg_san/old", Discard: true}, "vg_san", "deleted vg_san/old after zeroing it, discarded", 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			rig.NewWithOldVolume(r)
			r.ZeroFirst = tt.zeroFirst
			// What is written to the file after it was removed can still be read here.
			f, err := os.Open(r.Data("vg_san/old"))
			require.NoError(t, err)
			defer f.Close()
			w := r.MustAsk(r.A, api.KindVolumeDelete, tt.args)
			assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: tt.want}, w.End())
			assert.False(t, r.Exists("vg_san/old"))
			content, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
			require.NoError(t, err)
			assert.Equal(t, tt.jobs == 1, len(bytes.TrimLeft(content, "\x00")) == 0)
			assert.Equal(t, tt.jobs, r.Jobs["kvm-a"].Begun())
			r.Released(r.A)
			assert.Equal(t, command.Done, w.End().Outcome, "asked again")
			v, err := r.Kind(r.B, api.KindVolumeDelete).Investigate(ctx, w.Command)
			require.NoError(t, err)
			assert.Equal(t, command.Done, v.Outcome)
			r.SourceIntact()
		})
	}
}

func TestVolumeEraseCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.NewWithOldVolume, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs).End()
		r.Released(r.A)
		require.Equal(t, "off", r.State(r.A, "vg_san/old"))
		require.Empty(t, r.Tags("vg_san/old"), v.Reason)
		if v.Outcome == command.Done {
			r.Zeros(rig.Size)
		} else {
			// Killed before the job was started.
			require.Zero(t, r.Jobs["kvm-a"].Begun(), v.Reason)
			r.Zeros(0)
		}
		r.SourceIntact()
	})
}

func TestVolumeDeleteCrashes(t *testing.T) {
	suite.Sweep(t)
	for name, args := range map[string]api.DeleteArgs{"zeroed": rig.DeleteArgs, "as it is": {Volume: "vg_san/old"}} {
		t.Run(name, func(t *testing.T) {
			rig.EachCrash(t, rig.NewWithOldVolume, func(t *testing.T, r *rig.Rig) {
				f, err := os.Open(r.Data("vg_san/old"))
				require.NoError(t, err)
				defer f.Close()
				v := r.MustAsk(r.A, api.KindVolumeDelete, args).End()
				r.Released(r.A)
				content, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
				require.NoError(t, err)
				if v.Outcome == command.Done {
					require.False(t, r.Exists("vg_san/old"))
					require.True(t, !args.Zero || len(bytes.TrimLeft(content, "\x00")) == 0, "removed with old data on it")
				} else {
					require.Zero(t, r.Jobs["kvm-a"].Begun(), v.Reason)
					require.Empty(t, r.Tags("vg_san/old"))
					require.Equal(t, "off", r.State(r.A, "vg_san/old"))
					r.Zeros(0)
				}
				r.SourceIntact()
			})
		})
	}
}

// The disk breaks: the error is told, the volume kept, marked, and not removed.
func TestVolumeDeleteFails(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.NewWithOldVolume, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, brokenStep(4))
		v := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs).End()
		require.Equal(t, command.NotDone, v.Outcome)
		require.True(t, r.Exists("vg_san/old"))
		r.Released(r.A)
		require.Equal(t, "off", r.State(r.A, "vg_san/old"))
		if r.Jobs["kvm-a"].Begun() == 0 {
			require.Empty(t, r.Tags("vg_san/old"))
			return
		}
		require.Equal(t, "cannot delete vg_san/old: blkdiscard: /dev/vg_san/old: BLKZEROOUT ioctl failed: Input/output error (exit code 1); "+
			"3.00 MiB of 8.00 MiB were zeroed; the volume remains incomplete, so no guest can start from it: "+
			"repeat the command on any host to resume", v.Reason)
		require.Equal(t, []string{"virtlvm.erased=kvm-a-7:3145728", "virtlvm.incomplete=kvm-a-7"}, sorted(r.Tags("vg_san/old")))
		r.Zeros(3 * eraseStep)
	})
}

// Another host goes on where the first one has come to.
func TestVolumeEraseResumes(t *testing.T) {
	suite.Ordinary(t)
	broken := func(t *testing.T) *rig.Rig {
		r := rig.New(t)
		rig.NewWithOldVolume(r)
		cluster.AddFault(t, r.Cluster, brokenStep(6))
		require.Equal(t, command.NotDone, r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs).End().Outcome)
		require.NoError(t, r.Cluster.SAN.ClearFaults())
		// A program writes to the part that is zeroed.
		f, err := os.OpenFile(r.Data("vg_san/old"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("new"), 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		return r
	}
	t.Run("rewritten", func(t *testing.T) {
		r := broken(t)
		assert.Equal(t, "erased vg_san/old (8.00 MiB), resuming at 5.00 MiB", r.MustAsk(r.B, api.KindVolumeErase, rig.EraseArgs).End().Reason)
		r.Zeros(rig.Size)
	})
	t.Run("on another host", func(t *testing.T) {
		r := broken(t)
		v := r.MustAsk(r.B, api.KindVolumeDelete, rig.DeleteArgs)
		assert.Contains(t, string(v.Command.Plan), `"from":5242880`)
		gate := 0
		r.Jobs["kvm-b"].Gate = func(string, int) {
			gate++
			assert.Equal(t, []string{"virtlvm.erased=kvm-b-8:5242880", "virtlvm.incomplete=kvm-b-8"}, sorted(r.Tags("vg_san/old")))
			assert.Equal(t, "new", string(r.Content("vg_san/old")[:3]))
		}
		assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old after zeroing it, resuming at 5.00 MiB"}, v.End())
		assert.Equal(t, 1, gate)
		assert.False(t, r.Exists("vg_san/old"))
	})
	for name, tt := range map[string]struct{ del, add string }{
		"somebody has said that it is complete": {"virtlvm.incomplete=kvm-a-7", ""},
		"another command has been at it":        {"", "virtlvm.incomplete=kvm-b-99"},
		"an offset beyond its end":              {"virtlvm.erased=kvm-a-7:5242880", "virtlvm.erased=kvm-a-7:99999999999"},
	} {
		t.Run(name, func(t *testing.T) {
			r := broken(t)
			if tt.del != "" {
				_, err := r.B.Run("lvchange", "--deltag", tt.del, "vg_san/old")
				require.NoError(t, err)
			}
			if tt.add != "" {
				_, err := r.B.Run("lvchange", "--addtag", tt.add, "vg_san/old")
				require.NoError(t, err)
			}
			v := r.MustAsk(r.B, api.KindVolumeErase, rig.EraseArgs).End()
			require.Equal(t, command.Done, v.Outcome, v.Reason)
			assert.Equal(t, "erased vg_san/old (8.00 MiB)", v.Reason)
			r.Zeros(rig.Size)
			assert.Empty(t, r.Tags("vg_san/old"))
		})
	}
}

var cancelledErase = regexp.MustCompile(`^cannot delete vg_san/old: it was cancelled: operator uid 1000; ` +
	`(0 B|[12].00 MiB) of 8.00 MiB were zeroed`)

func TestVolumeEraseCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.NewWithOldVolume, func(t *testing.T, r *rig.Rig) {
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard", Match: fmt.Sprint("--offset ", 2*eraseStep)})
		w := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs)
		w.Tick = func(s command.Status) {
			if s.State != command.Running || s.Progress.Done == 2*eraseStep {
				w.Cancel("operator uid 1000")
			}
		}
		v := w.End()
		require.Equal(t, command.NotDone, v.Outcome)
		require.True(t, r.Exists("vg_san/old"))
		r.Released(r.A)
		if r.Jobs["kvm-a"].Begun() == 1 {
			// After a crash it is cancelled at once, however far it is by then.
			said := cancelledErase.FindStringSubmatch(v.Reason)
			require.Len(t, said, 2, v.Reason)
			offset := map[string]string{"0 B": "0", "1.00 MiB": "1048576", "2.00 MiB": "2097152"}[said[1]]
			require.Equal(t, []string{"virtlvm.erased=kvm-a-7:" + offset, "virtlvm.incomplete=kvm-a-7"}, sorted(r.Tags("vg_san/old")))
		}
	})
}

// The host goes down in the midst of it: what it had written down counts, there and elsewhere.
func TestVolumeEraseRebooted(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard", Match: fmt.Sprint("--offset ", 2*eraseStep)})
	w := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs)
	w.Tick = func(s command.Status) {
		if s.State != command.Running || s.Progress.Done < 2*eraseStep {
			return
		}
		r.Jobs["kvm-a"].Lose("kvm-a-7", job.Rebooted)
		r.Jobs["kvm-a"].Wait()
		r.A.PowerCut()
		v, err := r.Kind(r.B, api.KindVolumeErase).Investigate(ctx, w.Command)
		require.NoError(t, err)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "the command may still be running: vg_san/old is held exclusively by kvm-a")
		r.Expire()
		v, err = r.Kind(r.B, api.KindVolumeErase).Investigate(ctx, w.Command)
		require.NoError(t, err)
		assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
		r.A.Boot()
	}
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "cannot erase vg_san/old: the host rebooted; 2.00 MiB of 8.00 MiB were zeroed")
	require.NoError(t, r.Cluster.SAN.ClearFaults())
	v = r.MustAsk(r.B, api.KindVolumeErase, rig.EraseArgs).End()
	assert.Equal(t, "erased vg_san/old (8.00 MiB), resuming at 2.00 MiB", v.Reason)
	r.Zeros(rig.Size)
}

// The host goes down when all is zeros and the volume not removed yet. Until it is back somebody
// has put something else on it: that is not removed.
func TestVolumeDeleteComesTooLate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	w := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs)
	require.NoError(t, r.Kind(r.A, api.KindVolumeDelete).Start(ctx, w.Command))
	w.Begun = true
	r.Jobs["kvm-a"].Wait()
	r.A.PowerCut()
	r.Expire()
	v := r.MustAsk(r.B, api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_san/old", Overwrite: true}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	r.A.Boot()
	v = w.End()
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "cannot delete vg_san/old: it was modified after it had been zeroed, so it was kept")
	require.True(t, r.Exists("vg_san/old"))
	assert.Equal(t, rig.Pattern(), r.Content("vg_san/old"))
	assert.Empty(t, r.Tags("vg_san/old"))
}

// The offset is written down at most every 30 seconds, and at once by a daemon that has not
// written it yet.
func TestVolumeEraseMarks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	w := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs)
	k, ok := r.Kind(r.A, api.KindVolumeErase).(interface {
		command.Kind
		command.WhileRunner
	})
	require.True(t, ok)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard", Match: fmt.Sprint("--offset ", 4*eraseStep)})
	require.NoError(t, k.Start(ctx, w.Command))
	at := func(n int64) string {
		require.NoError(t, k.WhileRunning(ctx, w.Command, command.Status{State: command.Running, Progress: model.Progress{Done: n}}))
		for _, tag := range r.Tags("vg_san/old") {
			if rest, ok := strings.CutPrefix(tag, "virtlvm.erased=kvm-a-7:"); ok {
				return rest
			}
		}
		return ""
	}
	assert.Equal(t, "0", at(eraseStep), "it has written one just now")
	r.Cluster.Advance(29 * time.Second)
	assert.Equal(t, "0", at(eraseStep))
	r.Cluster.Advance(2 * time.Second)
	assert.Equal(t, "1048576", at(eraseStep))
	r.Cluster.Advance(time.Hour)
	assert.Equal(t, "1048576", at(eraseStep))
	next, ok := r.Kind(r.A, api.KindVolumeErase).(command.WhileRunner)
	require.True(t, ok)
	require.NoError(t, next.WhileRunning(ctx, w.Command,
		command.Status{State: command.Running, Progress: model.Progress{Done: 2 * eraseStep}}))
	assert.Contains(t, r.Tags("vg_san/old"), "virtlvm.erased=kvm-a-7:2097152")
	assert.Len(t, r.Tags("vg_san/old"), 2)
	r.Jobs["kvm-a"].Lose("kvm-a-7", job.Lost)
}

func TestVolumeEraseRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	both := func(want string, volume string) {
		t.Helper()
		_, err := r.Ask(r.A, api.KindVolumeErase, api.EraseArgs{Volume: volume})
		require.EqualError(t, err, want)
		_, err = r.Ask(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: volume})
		require.EqualError(t, err, want)
	}
	both("volume none does not exist in volume group vg_san", "vg_san/none")
	both(`invalid logical volume "old": it is not of the form "vg/lv"`, "old")
	_, err := r.Cluster.SAN.AddLV("vg_plain", san.LVSpec{Name: "x", Size: rig.Size})
	require.NoError(t, err)
	both("volume group vg_plain is not managed by virtlvm (lock type none); see [scope] in virtlvm.toml", "vg_plain/x")
	_, err = r.Ask(r.A, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/old", Throttle: -1})
	require.EqualError(t, err, "invalid throttle -1 MiB/s; specify a positive limit, or 0 for no limit")
	_, err = r.Ask(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old", Discard: true})
	require.EqualError(t, err, "--discard requires --zero")

	// Held here, there, and open here by a stranger.
	_, err = r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/old"}, "operator")
	require.NoError(t, err)
	both("vg_san/old is held on this host by an operator (virtlvm volume activate); run 'virtlvm volume deactivate vg_san/old' first",
		"vg_san/old")
	_, err = r.Ask(r.B, api.KindVolumeErase, rig.EraseArgs)
	require.EqualError(t, err,
		"vg_san/old is held exclusively by kvm-a; stop the guest that uses it there, or run 'ssh kvm-a lvchange -an vg_san/old' if it is unused")
	_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/old"}, "operator")
	require.NoError(t, err)
	_, err = r.B.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/old", Mode: "sh"}, "operator")
	require.NoError(t, err)
	both("vg_san/old is held shared by kvm-b; stop the guest that uses it there, or run 'ssh kvm-b lvchange -an vg_san/old' if it is unused",
		"vg_san/old")
	_, err = r.B.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/old"}, "operator")
	require.NoError(t, err)

	// A template, the origin of a snapshot.
	_, err = r.A.Run("lvchange", "--addtag", "virtlvm.shared", "vg_san/old")
	require.NoError(t, err)
	both("vg_san/old is a template or cluster disk and may be in use on another host; if it is unused, "+
		"run 'virtlvm volume template --undo vg_san/old'", "vg_san/old")
	_, err = r.A.Run("lvchange", "--deltag", "virtlvm.shared", "vg_san/old")
	require.NoError(t, err)
	_, err = r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "snap", Type: "snapshot", Origin: "old", Size: 4 << 20})
	require.NoError(t, err)
	both("vg_san/old is the origin or thin pool of vg_san/snap; remove that volume first", "vg_san/old")
	both("vg_san/snap has no lock of its own (type linear) and is protected by the lock of its pool or origin; use the LVM commands directly",
		"vg_san/snap")

	_, err = r.A.Run("lvremove", "-y", "vg_san/snap")
	require.NoError(t, err)
	r.AddVolume("vg_two", "child", rig.Size)
	v, err := r.A.Engine().Lookup(ctx, "vg_san/old")
	require.NoError(t, err)
	_, err = r.A.Run("lvchange", "--addtag", model.TagBacking+v.ID.LV, "vg_two/child")
	require.NoError(t, err)
	both("vg_san/old is a backing image of vg_two/child; first delete the overlays, or make them independent with "+
		"'virtlvm volume flatten vg_two/child'", "vg_san/old")

	// A guest that is off keeps its volume, erased or not; with its memory saved not even erased.
	_, err = r.Ask(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
	require.EqualError(t, err, "vg_san/vm1 is a disk of guest vm1, which is defined on kvm-a; "+
		"first detach it with 'virtlvm guest detach vm1 vg_san/vm1 --persistent', or delete the whole guest")
	for _, h := range []*cluster.Host{r.A, r.B} {
		require.NoError(t, os.MkdirAll(h.SavedDir(), 0o755))
		image := filepath.Join(h.SavedDir(), "vm1.save")
		require.NoError(t, os.WriteFile(image, nil, 0o600))
		both("vg_san/vm1 is a disk of guest vm1, which is defined on "+h.Name+
			" and has a managed-save image there (see 'ssh "+h.Name+" virsh managedsave-remove vm1'); "+
			"start the guest with 'virtlvm guest start vm1', and add --discard-saved to give up its saved memory", "vg_san/vm1")
		require.NoError(t, os.Remove(image))
		if h == r.A {
			require.NoError(t, os.Remove(filepath.Join(h.Dir, "etc/libvirt/qemu/vm1.xml")))
		}
	}
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	_, err = r.Ask(r.B, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"})
	require.ErrorContains(t, err, "by guest vm1 as a writable disk; first stop it with 'virtlvm guest stop vm1'")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))

	// One that runs is used; one that is off is not in the way.
	_, err = r.A.Run("lvchange", "--addtag", "virtlvm.format=qcow2", "vg_san/vm1")
	require.NoError(t, err)
	verdict := r.MustAsk(r.B, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/vm1"}).End()
	assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
	assert.Empty(t, r.Tags("vg_san/vm1"), "it has no image on it any more")
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
}

// What changes while it is zeroed keeps the volume.
func TestVolumeDeleteIsOvertaken(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		meanwhile func(*rig.Rig) error
		want      string
		tags      int
	}{
		"a guest is defined with it": {func(r *rig.Rig) error {
			_, err := r.B.Virt.Define(ctx, cluster.XML("vm9", cluster.UUID(9), cluster.Disk{Path: "/dev/vg_san/old"}))
			return err
		}, "cannot delete vg_san/old: vg_san/old is a disk of guest vm9, which is defined on kvm-b; " +
			"first detach it with 'virtlvm guest detach vm9 vg_san/old --persistent', or delete the whole guest; " +
			"the volume was zeroed but still exists", 0},
		"it grows": {func(r *rig.Rig) error {
			_, err := r.A.Run("lvextend", "-L", "+4M", "vg_san/old")
			return err
		}, "cannot delete vg_san/old: it was extended during the command; 8.00 MiB of 8.00 MiB were zeroed", 2},
		"a snapshot is made of it": {func(r *rig.Rig) error {
			_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "snap", Type: "snapshot", Origin: "old", Size: 4 << 20})
			return err
		}, "vg_san/old is the origin or thin pool of vg_san/snap", 0},
		"it is open": {func(r *rig.Rig) error {
			return r.A.LVM.Open("vg_san", "old", 4711)
		}, "cannot delete vg_san/old: vg_san/old is open on kvm-a", 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			rig.NewWithOldVolume(r)
			r.Jobs["kvm-a"].Gate = func(string, int) { assert.NoError(t, tt.meanwhile(r)) }
			v := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs).End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, tt.want)
			assert.True(t, r.Exists("vg_san/old"))
			assert.Len(t, r.Tags("vg_san/old"), tt.tags)
		})
	}
	t.Run("somebody uses it after its last look", func(t *testing.T) {
		r := rig.New(t)
		rig.NewWithOldVolume(r)
		var job atomic.Value
		var used atomic.Bool
		r.Jobs["kvm-a"].Gate = func(id string, _ int) { job.Store(id) }
		r.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
			id, begun := job.Load().(string)
			if d.Host != r.A || !p.After || p.What != cluster.ReadOf(san.PartHeader, "vg_san") || !begun {
				return
			}
			if report, err := r.Jobs["kvm-a"].Status(ctx, id); err != nil || !report.OK() {
				return
			}
			for _, tag := range r.Tags("vg_san/old") { // if its offset is written once more, too
				_, err := r.B.Run("lvchange", "--deltag", tag, "vg_san/old")
				assert.NoError(t, err)
				used.Store(true)
			}
		})
		v := r.MustAsk(r.A, api.KindVolumeDelete, rig.DeleteArgs).End()
		assert.True(t, used.Load())
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "it was modified after it had been zeroed, so it was kept")
		assert.True(t, r.Exists("vg_san/old"))
		r.Released(r.A)
	})
	t.Run("somebody else removes it", func(t *testing.T) {
		r := rig.New(t)
		rig.NewWithOldVolume(r)
		w := r.MustAsk(r.A, api.KindVolumeErase, rig.EraseArgs)
		_, err := r.B.Run("lvremove", "-y", "vg_san/old")
		require.NoError(t, err)
		v := w.End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "volume old does not exist in volume group vg_san")
		r.Released(r.A)
	})
}

// A volume is removed, and then nobody can tell what this host has: it is removed all the same.
func TestVolumeDeleteAndNobodyCanLook(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.NewWithOldVolume(r)
	blind := 0
	v := r.MustAsk(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}).EndWhile(san.Fault{Tool: "lvremove", After: true}, func() {
		blind = cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: "lvmlockctl"})
	})
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "deleted vg_san/old"}, v)
	require.NoError(t, r.Cluster.SAN.ClearFaults(blind))
	cluster.AwaitSettled(t, r.A)
	r.Released(r.A)
}
