package cluster

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// startGuest starts vm1 on host a, and returns what is on its disk then.
func (r *rig) startGuest() []byte {
	r.t.Helper()
	require.NoError(r.t, r.a.Virt.Start(ctx, "vm1"))
	return r.content("vg_san/vm1")
}

// writes lets the guest write something else.
func (r *rig) writes() error {
	f, err := os.OpenFile(r.data("vg_san/vm1"), os.O_WRONLY, 0)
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
		"to a volume":       {snapshotArgs, "raw", 0},
		"to a qcow2 volume": {api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap", ToFormat: "qcow2"}, "qcow2", 1 << 20},
		"to a file":         {api.SnapshotArgs{Volume: "vg_san/vm1"}, "raw", 0},
		"to a qcow2 file":   {api.SnapshotArgs{Volume: "vg_san/vm1", ToFormat: "qcow2"}, "qcow2", 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			file := to.args.To == ""
			if file {
				to.args.To = filepath.Join(t.TempDir(), "snap.img")
			}
			was := r.startGuest()
			r.duringBackup = func(context.Context) error {
				if !file {
					assert.Equal(t, "ex", r.a.LVM.LockMode("vg_two", "snap"))
					assert.Contains(t, r.tags("vg_two/snap"), "virtlvm.incomplete=kvm-a-7")
				}
				return r.writes()
			}
			w := r.mustAsk(r.a, api.KindVolumeSnapshot, to.args)
			v := w.end()
			require.Equal(t, command.Verdict{Outcome: command.Done, Reason: to.args.To + " is a snapshot of vg_san/vm1, taken while guest vm1 was running; the guest agent is unavailable, so the snapshot is crash-consistent"}, v)
			var have []byte
			if file {
				var err error
				have, err = os.ReadFile(to.args.To)
				require.NoError(t, err)
				others, err := os.ReadDir(filepath.Dir(to.args.To))
				require.NoError(t, err)
				assert.Len(t, others, 1)
			} else {
				have = r.content("vg_two/snap")
				want := []string{"virtlvm.command=kvm-a-7"}
				if to.format == "qcow2" {
					want = append(want, "virtlvm.format=qcow2")
				}
				assert.ElementsMatch(t, want, r.tags("vg_two/snap"))
				assert.Equal(t, "off", r.state(r.a, "vg_two/snap"))
			}
			assert.True(t, bytes.Equal(was, have[to.at:to.at+rigSize]), "as it was when the backup began")
			assert.NotEqual(t, was, r.content("vg_san/vm1"))
			assert.Equal(t, command.Done, w.end().Outcome, "asked again")
			r.goesOn()
		})
	}
}

func TestVolumeSnapshotCrashes(t *testing.T) {
	suite.Sweep(t)
	var was []byte
	before := func(r *rig) { was = r.startGuest(); r.duringBackup = func(context.Context) error { return r.writes() } }
	t.Run("of a running guest", func(t *testing.T) {
		eachCrash(t, before, func(t *testing.T, r *rig) {
			v := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs).end()
			if v.Outcome == command.Done {
				require.True(t, bytes.Equal(was, r.content("vg_two/snap")))
				require.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.tags("vg_two/snap"))
			} else {
				require.Zero(t, r.jobs["kvm-a"].Begun(), v.Reason)
				require.False(t, r.exists("vg_two/snap"))
			}
			r.goesOn()
		})
	})
	t.Run("that nobody uses", func(t *testing.T) {
		eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
			v := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs).end()
			if v.Outcome == command.Done {
				require.Regexp(t, "^vg_two/snap is a snapshot of vg_san/vm1, verified(; it may have been modified since)?$", v.Reason)
				require.Equal(t, pattern(), r.content("vg_two/snap"))
			} else {
				require.Zero(t, r.jobs["kvm-a"].Begun(), v.Reason)
				require.False(t, r.exists("vg_two/snap"))
			}
			r.released(r.a)
			r.sourceIntact()
		})
	})
	t.Run("it fails", func(t *testing.T) {
		fails := func(r *rig) {
			r.startGuest()
			r.duringBackup = func(context.Context) error { return errors.New("error: the backup has failed") }
		}
		eachCrash(t, fails, func(t *testing.T, r *rig) {
			v := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs).end()
			require.Equal(t, command.NotDone, v.Outcome)
			require.False(t, r.exists("vg_two/snap"))
			r.goesOn()
		})
	})
	t.Run("it is cancelled", func(t *testing.T) {
		hangs := func(r *rig) {
			r.startGuest()
			r.duringBackup = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		}
		eachCrash(t, hangs, func(t *testing.T, r *rig) {
			w := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs)
			w.tick = func(command.Status) { w.cancel("operator uid 0") }
			v := w.end()
			require.Equal(t, command.NotDone, v.Outcome)
			require.False(t, r.exists("vg_two/snap"))
			r.goesOn()
		})
	})
}

func TestVolumeSnapshotToAFileFails(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	dir := t.TempDir()
	args := api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(dir, "snap.img")}
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "compare", ExitCode: 1, Stderr: "Content mismatch at offset 4096!\n"})
	v := r.mustAsk(r.a, api.KindVolumeSnapshot, args).end()
	assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "cannot create snapshot " + args.To + " of vg_san/vm1: Content mismatch at offset 4096! (exit code 1)"}, v)
	all, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, all)
	require.NoError(t, r.c.SAN.ClearFaults())

	// Somebody else takes the name meanwhile.
	r.jobs["kvm-a"].Gate = func(string, int) { assert.NoError(t, os.WriteFile(args.To, []byte("mine"), 0o600)) }
	v = r.mustAsk(r.a, api.KindVolumeSnapshot, args).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "another file with that name was created during the copy")
	all, err = os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, all, 1)
	content, err := os.ReadFile(args.To)
	require.NoError(t, err)
	assert.Equal(t, "mine", string(content))
	r.sourceIntact()
}

// withAgent defines vm1 on host a with a guest agent that answers.
func (r *rig) withAgent() {
	r.t.Helper()
	doc := bytes.Replace(XML("vm1", UUID(1), Disk{Path: "vm1"}), []byte("</devices>"), []byte("<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='connected'/></channel></devices>"), 1)
	_, err := r.a.Virt.Define(ctx, doc)
	require.NoError(r.t, err)
}

func TestFreezingCanBeTurnedOff(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.withAgent()
	r.startGuest()
	assert.Contains(t, r.completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Freeze: new(false)}), "freezing of file systems: off")
	assert.Contains(t, r.completes(api.KindVolumeSnapshot, snapshotArgs), "freezing is turned off")
}

// The guest's file systems are thawed by the daemon where the job that has frozen them is gone.
func TestVolumeSnapshotThaws(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.withAgent()
	r.startGuest()
	w := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs)
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "taken while guest vm1 was running, with its file systems frozen")
	assert.Zero(t, r.thawed)

	r.staysFrozen = true
	began := make(chan struct{})
	r.duringBackup = func(ctx context.Context) error { close(began); <-ctx.Done(); return ctx.Err() }
	w = r.mustAsk(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/second"})
	w.once()
	<-began
	r.jobs["kvm-a"].Lose("kvm-a-8", job.Lost)
	r.jobs["kvm-a"].Wait()
	v = w.end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Positive(t, r.thawed)
	assert.False(t, r.exists("vg_two/second"))
}

func TestVolumeSnapshotRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_two", "there", rigSize)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "there"), nil, 0o600))
	for want, args := range map[string]api.SnapshotArgs{
		"volume none does not exist in volume group vg_san":                                             {Volume: "vg_san/none", To: "vg_two/x"},
		"vg_two/there already exists; specify another volume":                                           {Volume: "vg_san/vm1", To: "vg_two/there"},
		filepath.Join(dir, "there") + " already exists":                                                 {Volume: "vg_san/vm1", To: filepath.Join(dir, "there")},
		"directory " + filepath.Join(dir, "none") + " does not exist":                                   {Volume: "vg_san/vm1", To: filepath.Join(dir, "none/x")},
		`invalid destination "/dev/vg_two/x": specify the absolute path of a file`:                      {Volume: "vg_san/vm1", To: "/dev/vg_two/x"},
		`invalid logical volume "snap": it is not of the form "vg/lv"`:                                  {Volume: "vg_san/vm1", To: "snap"},
		`unsupported format "vmdk"; specify raw or qcow2`:                                               {Volume: "vg_san/vm1", To: "vg_two/x", ToFormat: "vmdk"},
		"volume group vg_plain is not managed by virtlvm (lock type none); see [scope] in virtlvm.toml": {Volume: "vg_san/vm1", To: "vg_plain/x"},
		"invalid bandwidth -1 MiB/s; specify a positive limit, or 0 for no limit":                       {Volume: "vg_san/vm1", To: "vg_two/x", Bandwidth: -1},
	} {
		_, err := r.ask(r.a, api.KindVolumeSnapshot, args)
		require.ErrorContains(t, err, want)
	}
	r.startGuest()
	for want, args := range map[string]api.SnapshotArgs{
		"vg_san/vm1 is raw, not qcow2, according to guest vm1 on kvm-a":                                            {Volume: "vg_san/vm1", To: "vg_two/x", Format: "qcow2"},
		"libvirt cannot limit the bandwidth of a running guest's backup; omit --bandwidth, or shut down guest vm1": {Volume: "vg_san/vm1", To: "vg_two/x", Bandwidth: 5},
	} {
		_, err := r.ask(r.a, api.KindVolumeSnapshot, args)
		require.EqualError(t, err, want)
	}
	_, err := r.ask(r.b, api.KindVolumeSnapshot, snapshotArgs)
	require.EqualError(t, err, "vg_san/vm1 is held exclusively by kvm-a; stop the guest that uses it there, or run 'lvchange -an vg_san/vm1' on kvm-a if it is unused")
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
}

// The job could not thaw the guest, and libvirt is still away when it has ended.
func TestVolumeSnapshotStillFrozen(t *testing.T) {
	suite.Ordinary(t)
	for _, ended := range []bool{false, true} {
		r := newRig(t)
		r.withAgent()
		r.startGuest()
		r.staysFrozen = true
		w := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs)
		w.once()
		r.jobs["kvm-a"].Wait()
		r.away = api.NewError(api.KindUnreachable, "libvirt cannot be reached")
		r.unresponsive.Store(true)
		if ended {
			require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
			require.Equal(t, command.Done, w.end().Outcome, "nobody is frozen any more")
			continue
		}
		v := w.tries(2)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		r.unresponsive.Store(false)
		v = w.end()
		assert.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.Equal(t, 1, r.thawed)
		r.goesOn()
	}
}

// The agent never answers again: the snapshot is good all the same, and who asked for it hears what to do.
func TestVolumeSnapshotStaysFrozen(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.withAgent()
	r.startGuest()
	r.staysFrozen = true
	w := r.mustAsk(r.a, api.KindVolumeSnapshot, snapshotArgs)
	w.once()
	r.jobs["kvm-a"].Wait()
	r.unresponsive.Store(true)
	require.Equal(t, command.NotYet, w.tries(2).Outcome)
	r.c.Advance(10 * time.Minute)
	v := w.end()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "its file systems may still be frozen: run 'virsh domfsthaw vm1'")
}

// vfat and exFAT know no second name of a file.
func TestVolumeSnapshotWithoutLinks(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.link = func(_, to string) error { return &os.LinkError{Op: "link", New: to, Err: syscall.EPERM} }
	args := api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(t.TempDir(), "snap.img")}
	v := r.mustAsk(r.a, api.KindVolumeSnapshot, args).end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	content, err := os.ReadFile(args.To)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(pattern(), content))
	r.released(r.a)

	// It is never put in the place of another's.
	args.To += ".2"
	r.startGuest()
	r.duringBackup = func(context.Context) error { return os.WriteFile(args.To, []byte("mine"), 0o600) }
	v = r.mustAsk(r.a, api.KindVolumeSnapshot, args).end()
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
	r := newRig(t)
	dir, links := t.TempDir(), t.TempDir()
	require.NoError(t, os.Symlink(dir, links+"/inside"))
	require.NoError(t, os.Symlink("/nonexistent", links+"/outside"))
	_, err := r.ask(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: links + "/outside/snap.img"})
	require.ErrorContains(t, err, "only root may use")
	v := r.mustAsk(r.a, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: links + "/inside/snap.img"}).end()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: dir + "/snap.img is a snapshot of vg_san/vm1, verified"}, v)
}
