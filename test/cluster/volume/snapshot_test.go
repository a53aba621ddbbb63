package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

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

// startGuest starts vm1 on host a, and returns what is on its disk then.
func startGuest(r *rig.Rig) []byte {
	r.T.Helper()
	require.NoError(r.T, r.A.Virt.Start(ctx, "vm1"))
	return r.Content("vg_san/vm1")
}

// guestWrites lets the guest write something else.
func guestWrites(r *rig.Rig) error {
	f, err := os.OpenFile(r.Data("vg_san/vm1"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(bytes.Repeat([]byte("later "), 1000), 1<<20)
	return errors.Join(err, f.Close())
}

func TestVolumeSnapshotOfARunningGuest(t *testing.T) {
	suite.Ordinary(t)
	for name, to := range map[string]struct {
		args   api.SnapshotArgs
		format string
		at     int64
	}{
		"to a volume":       {rig.SnapshotArgs, "raw", 0},
		"to a qcow2 volume": {api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap", ToFormat: "qcow2"}, "qcow2", 1 << 20},
		"to a file":         {api.SnapshotArgs{Volume: "vg_san/vm1"}, "raw", 0},
		"to a qcow2 file":   {api.SnapshotArgs{Volume: "vg_san/vm1", ToFormat: "qcow2"}, "qcow2", 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			file := to.args.To == ""
			if file {
				to.args.To = filepath.Join(t.TempDir(), "snap.img")
			}
			was := startGuest(r)
			r.DuringBackup = func(context.Context) error {
				if !file {
					assert.Equal(t, "ex", r.A.LVM.LockMode("vg_two", "snap"))
					assert.Contains(t, r.Tags("vg_two/snap"), "virtlvm.incomplete=kvm-a-7")
				}
				return guestWrites(r)
			}
			w := r.MustAsk(r.A, api.KindVolumeSnapshot, to.args)
			v := w.End()
			require.Equal(t, command.Verdict{
				Outcome: command.Done, Reason: to.args.To +
					" is a snapshot of vg_san/vm1, taken while guest vm1 was running; the guest agent is unavailable, so the snapshot is crash-consistent",
			}, v)
			var have []byte
			if file {
				var err error
				have, err = os.ReadFile(to.args.To)
				require.NoError(t, err)
				others, err := os.ReadDir(filepath.Dir(to.args.To))
				require.NoError(t, err)
				assert.Len(t, others, 1)
			} else {
				have = r.Content("vg_two/snap")
				want := []string{"virtlvm.command=kvm-a-7"}
				if to.format == "qcow2" {
					want = append(want, "virtlvm.format=qcow2")
				}
				assert.ElementsMatch(t, want, r.Tags("vg_two/snap"))
				assert.Equal(t, "off", r.State(r.A, "vg_two/snap"))
			}
			assert.True(t, bytes.Equal(was, have[to.at:to.at+rig.Size]), "as it was when the backup began")
			assert.NotEqual(t, was, r.Content("vg_san/vm1"))
			assert.Equal(t, command.Done, w.End().Outcome, "asked again")
			r.GoesOn()
		})
	}
}

func TestVolumeSnapshotCrashes(t *testing.T) {
	suite.Sweep(t)
	var was []byte
	before := func(r *rig.Rig) {
		was = startGuest(r)
		r.DuringBackup = func(context.Context) error { return guestWrites(r) }
	}
	t.Run("of a running guest", func(t *testing.T) {
		rig.EachCrash(t, before, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs).End()
			if v.Outcome == command.Done {
				require.True(t, bytes.Equal(was, r.Content("vg_two/snap")))
				require.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/snap"))
			} else {
				// A job that begins while the daemon is dead cannot get its target past the gate.
				refusedByGate := strings.Contains(v.Reason, "until virtlvmd has recorded it")
				require.True(t, refusedByGate || r.Jobs["kvm-a"].Begun() == 0, v.Reason)
				require.False(t, r.Exists("vg_two/snap"))
			}
			r.GoesOn()
		})
	})
	t.Run("that nobody uses", func(t *testing.T) {
		rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs).End()
			if v.Outcome == command.Done {
				require.Regexp(t, "^vg_two/snap is a snapshot of vg_san/vm1, verified(; it may have been modified since)?$", v.Reason)
				require.Equal(t, rig.Pattern(), r.Content("vg_two/snap"))
			} else {
				require.Zero(t, r.Jobs["kvm-a"].Begun(), v.Reason)
				require.False(t, r.Exists("vg_two/snap"))
			}
			r.Released(r.A)
			r.SourceIntact()
		})
	})
	t.Run("it fails", func(t *testing.T) {
		fails := func(r *rig.Rig) {
			startGuest(r)
			r.DuringBackup = func(context.Context) error { return errors.New("error: the backup has failed") }
		}
		rig.EachCrash(t, fails, func(t *testing.T, r *rig.Rig) {
			v := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs).End()
			require.Equal(t, command.NotDone, v.Outcome)
			require.False(t, r.Exists("vg_two/snap"))
			r.GoesOn()
		})
	})
	t.Run("it is cancelled", func(t *testing.T) {
		hangs := func(r *rig.Rig) {
			startGuest(r)
			r.DuringBackup = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		}
		rig.EachCrash(t, hangs, func(t *testing.T, r *rig.Rig) {
			w := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs)
			w.Tick = func(command.Status) { w.Cancel("operator uid 0") }
			v := w.End()
			require.Equal(t, command.NotDone, v.Outcome)
			require.False(t, r.Exists("vg_two/snap"))
			r.GoesOn()
		})
	})
}

func TestVolumeSnapshotToAFileFails(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	dir := t.TempDir()
	args := api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(dir, "snap.img")}
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "qemu-img", Match: "compare", ExitCode: 1, Stderr: "Content mismatch at offset 4096!\n",
	})
	v := r.MustAsk(r.A, api.KindVolumeSnapshot, args).End()
	assert.Equal(t, command.Verdict{
		Outcome: command.NotDone, Reason: "cannot create snapshot " + args.To + " of vg_san/vm1: Content mismatch at offset 4096! (exit code 1)",
	}, v)
	all, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, all)
	require.NoError(t, r.Cluster.SAN.ClearFaults())

	// Somebody else takes the name meanwhile.
	r.Jobs["kvm-a"].Gate = func(string, int) { assert.NoError(t, os.WriteFile(args.To, []byte("mine"), 0o600)) }
	v = r.MustAsk(r.A, api.KindVolumeSnapshot, args).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "another file with that name was created during the copy")
	all, err = os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, all, 1)
	content, err := os.ReadFile(args.To)
	require.NoError(t, err)
	assert.Equal(t, "mine", string(content))
	r.SourceIntact()
}

// withAgent defines vm1 on host a with a guest agent that answers.
func withAgent(r *rig.Rig) {
	r.T.Helper()
	doc := bytes.Replace(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}), []byte("</devices>"),
		[]byte("<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='connected'/></channel></devices>"), 1)
	_, err := r.A.Virt.Define(ctx, doc)
	require.NoError(r.T, err)
}

func TestFreezingCanBeTurnedOff(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withAgent(r)
	startGuest(r)
	assert.Contains(t, r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Freeze: new(false)}), "freezing of file systems: off")
	assert.Contains(t, r.Completes(api.KindVolumeSnapshot, rig.SnapshotArgs), "freezing is turned off")
}

// The guest's file systems are thawed by the daemon where the job that has frozen them is gone.
func TestVolumeSnapshotThaws(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withAgent(r)
	startGuest(r)
	w := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs)
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "taken while guest vm1 was running, with its file systems frozen")
	assert.Zero(t, r.Thawed)

	r.StaysFrozen = true
	began := make(chan struct{})
	r.DuringBackup = func(ctx context.Context) error { close(began); <-ctx.Done(); return ctx.Err() }
	w = r.MustAsk(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/second"})
	w.Once()
	<-began
	r.Jobs["kvm-a"].Lose("kvm-a-8", job.Lost)
	r.Jobs["kvm-a"].Wait()
	v = w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Positive(t, r.Thawed)
	assert.False(t, r.Exists("vg_two/second"))
}

func TestVolumeSnapshotRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "there", rig.Size)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "there"), nil, 0o600))
	for want, args := range map[string]api.SnapshotArgs{
		"volume none does not exist in volume group vg_san": {Volume: "vg_san/none", To: "vg_two/x"},
		"vg_two/there already exists; specify another volume": {
			Volume: "vg_san/vm1", To: "vg_two/there",
		},
		filepath.Join(dir, "there") + " already exists": {
			Volume: "vg_san/vm1", To: filepath.Join(dir, "there"),
		},
		"directory " + filepath.Join(dir, "none") + " does not exist": {
			Volume: "vg_san/vm1", To: filepath.Join(dir, "none/x"),
		},
		`invalid destination "/dev/vg_two/x": specify the absolute path of a file`: {
			Volume: "vg_san/vm1", To: "/dev/vg_two/x",
		},
		`invalid logical volume "snap": it is not of the form "vg/lv"`: {Volume: "vg_san/vm1", To: "snap"},
		`unsupported format "vmdk"; specify raw or qcow2`: {
			Volume: "vg_san/vm1", To: "vg_two/x", ToFormat: "vmdk",
		},
		"volume group vg_plain is not managed by virtlvm (lock type none); see [scope] in virtlvm.toml": {Volume: "vg_san/vm1", To: "vg_plain/x"},
		"invalid bandwidth -1 MiB/s; specify a positive limit, or 0 for no limit": {
			Volume: "vg_san/vm1", To: "vg_two/x", Bandwidth: -1,
		},
	} {
		_, err := r.Ask(r.A, api.KindVolumeSnapshot, args)
		require.ErrorContains(t, err, want)
	}
	startGuest(r)
	for want, args := range map[string]api.SnapshotArgs{
		"vg_san/vm1 is raw, not qcow2, according to guest vm1 on kvm-a": {
			Volume: "vg_san/vm1", To: "vg_two/x", Format: "qcow2",
		},
		"libvirt cannot limit the bandwidth of a running guest's backup; omit --bandwidth, or shut down guest vm1": {
			Volume: "vg_san/vm1", To: "vg_two/x", Bandwidth: 5,
		},
	} {
		_, err := r.Ask(r.A, api.KindVolumeSnapshot, args)
		require.EqualError(t, err, want)
	}
	_, err := r.Ask(r.B, api.KindVolumeSnapshot, rig.SnapshotArgs)
	require.EqualError(t, err,
		"vg_san/vm1 is held exclusively by kvm-a; stop the guest that uses it there, or run 'ssh kvm-a lvchange -an vg_san/vm1' if it is unused")
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
}

// The job could not thaw the guest, and libvirt is still away when it has ended.
func TestVolumeSnapshotStillFrozen(t *testing.T) {
	suite.Ordinary(t)
	for _, ended := range []bool{false, true} {
		r := rig.New(t)
		withAgent(r)
		startGuest(r)
		r.StaysFrozen = true
		w := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs)
		w.Once()
		r.Jobs["kvm-a"].Wait()
		r.Away = api.NewError(api.KindUnreachable, "libvirt cannot be reached")
		r.Unresponsive.Store(true)
		if ended {
			require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
			require.Equal(t, command.Done, w.End().Outcome, "nobody is frozen any more")
			continue
		}
		v := w.Tries(2)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		r.Unresponsive.Store(false)
		v = w.End()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, 1, r.Thawed)
		r.GoesOn()
	}
}

// The agent never answers again: the snapshot is good all the same, and who asked for it hears what to do.
func TestVolumeSnapshotStaysFrozen(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withAgent(r)
	startGuest(r)
	r.StaysFrozen = true
	w := r.MustAsk(r.A, api.KindVolumeSnapshot, rig.SnapshotArgs)
	w.Once()
	r.Jobs["kvm-a"].Wait()
	r.Unresponsive.Store(true)
	require.Equal(t, command.NotYet, w.Tries(2).Outcome)
	r.Cluster.Advance(10 * time.Minute)
	v := w.End()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "its file systems may still be frozen: run 'ssh kvm-a virsh domfsthaw vm1'")
}

// vfat and exFAT know no second name of a file.
func TestVolumeSnapshotWithoutLinks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Link = func(_, to string) error { return &os.LinkError{Op: "link", New: to, Err: syscall.EPERM} }
	args := api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(t.TempDir(), "snap.img")}
	v := r.MustAsk(r.A, api.KindVolumeSnapshot, args).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	content, err := os.ReadFile(args.To)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(rig.Pattern(), content))
	r.Released(r.A)

	// It is never put in the place of another's.
	args.To += ".2"
	startGuest(r)
	r.DuringBackup = func(context.Context) error { return os.WriteFile(args.To, []byte("mine"), 0o600) }
	v = r.MustAsk(r.A, api.KindVolumeSnapshot, args).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "another file with that name was created during the copy")
	content, err = os.ReadFile(args.To)
	require.NoError(t, err)
	assert.Equal(t, "mine", string(content))
	all, err := os.ReadDir(filepath.Dir(args.To))
	require.NoError(t, err)
	assert.Len(t, all, 2)
}

func TestVolumeSnapshotDirectory(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	dir, links := t.TempDir(), t.TempDir()
	require.NoError(t, os.Symlink(dir, links+"/inside"))
	require.NoError(t, os.Symlink("/nonexistent", links+"/outside"))
	_, err := r.Ask(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: links + "/outside/snap.img"})
	require.ErrorContains(t, err, "only root may use")
	v := r.MustAsk(r.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: links + "/inside/snap.img"}).End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: dir + "/snap.img is a snapshot of vg_san/vm1, verified"}, v)
}
