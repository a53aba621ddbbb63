package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// paths returns the disks of vm1 in its definition on host a.
func (r *rig) paths() []string {
	r.t.Helper()
	var all []string
	for _, d := range r.definition().Disks {
		all = append(all, d.Source.Path)
	}
	return all
}

var (
	pathsBefore = []string{"/dev/vg_san/vm1", "/dev/vg_san/data", "/dev/vg_two/there"}
	pathsAfter  = []string{"/dev/vg_two/vm1", "/dev/vg_two/data", "/dev/vg_two/there"}
)

// allMoved: both disks are on vg_two, and the third is as it was; or none has moved.
func (r *rig) allMoved(moved bool) {
	r.t.Helper()
	for _, name := range []string{"vm1", "data"} {
		require.Equal(r.t, moved, r.exists("vg_two/"+name), name)
		if moved {
			require.Equal(r.t, []string{"virtlvm.superseded"}, r.tags("vg_san/"+name))
			require.Equal(r.t, []string{"virtlvm.command=kvm-a-7"}, r.tags("vg_two/"+name))
			require.Equal(r.t, "off", r.state(r.a, "vg_san/"+name))
		} else {
			require.Empty(r.t, r.tags("vg_san/"+name))
		}
	}
	want := pathsBefore
	if moved {
		want = pathsAfter
	}
	require.Equal(r.t, want, r.paths())
	require.Empty(r.t, r.tags("vg_two/there"))
	r.released(r.a)
}

func TestGuestMoveOff(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "vg_two/vm1 is a verified copy of vg_san/vm1, and is disk vda of guest vm1; vg_san/vm1 is tagged virtlvm.superseded: delete it when you no longer need it; "+
		"vg_two/data is a verified copy of vg_san/data, and is disk vdb of guest vm1; vg_san/data is tagged virtlvm.superseded: delete it when you no longer need it"+alsoOnB("vg_two/vm1")+alsoOnB("vg_two/data"), v.Reason)
	r.allMoved(true)
	require.True(t, bytes.Equal(pattern(), r.content("vg_two/vm1")))
	require.True(t, bytes.Equal(r.content("vg_san/data"), r.content("vg_two/data")))
	r.startVM1()
	for _, name := range []string{"vm1", "data", "there"} {
		assert.Equal(t, "ex", r.state(r.a, "vg_two/"+name))
	}
}

func TestGuestMoveOffCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, (*rig).threeDisks, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs).end()
		if v.Outcome != command.Done {
			require.Zero(t, r.jobs["kvm-a"].Begun(), "killed at %s: %s", r.kill.hit, v.Reason)
		}
		r.allMoved(v.Outcome == command.Done)
	})
}

// The second of two disks cannot be copied: the first stays where it was, too.
func TestGuestMoveOffFails(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", Nth: 2, ExitCode: 1, Stderr: "qemu-img: error while reading at byte 0: Input/output error\n"})
	v := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs).end()
	assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "cannot move vg_san/vm1 to vg_two/vm1, vg_san/data to vg_two/data: qemu-img: error while reading at byte 0: Input/output error (exit code 1)"}, v)
	r.allMoved(false)
	r.startVM1()
}

// The guest record moves with the disks, in a second part that the failure aborts.
func TestFailedMoveOfARegisteredGuestIsNotReportedAsCancelled(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "lvcreate", Match: "vg_two", Stderr: "  Insufficient free space\n"})
	v := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "Insufficient free space")
	assert.NotContains(t, v.Reason, "cancelled")
}

// Hours after the volumes were made the name of the second one is another volume's: that is not written over.
func TestGuestMoveOffToANameThatHasChanged(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	r.jobs["kvm-a"].Gate = func(_ string, step int) {
		if step != 4 { // the first disk has been looked at, copied and compared
			return
		}
		_, err := r.a.Run("lvremove", "-qq", "-y", "vg_two/data")
		assert.NoError(t, err)
		r.volume("vg_two", "data", rigSize)
		assert.NoError(t, os.WriteFile(r.data("vg_two/data"), pattern(), 0o600))
		_, err = r.a.Run("lvchange", "-aey", "vg_two/data")
		assert.NoError(t, err)
	}
	v := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs).end()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "was replaced")
	assert.True(t, bytes.Equal(pattern(), r.content("vg_two/data")))
}

func TestGuestMoveRunning(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	r.startVM1()
	w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
	var seen []command.Status
	w.tick = func(s command.Status) {
		seen = append(seen, s)
		if len(seen) == 2 {
			// Only one has caught up: nothing pivots.
			require.NoError(t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
		}
		if len(seen) == 4 {
			require.Equal(t, "/dev/vg_san/vm1", r.paths()[0])
			r.allCatchUp(s)
		}
	}
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, command.Running, seen[3].Where)
	r.allMoved(true)
	for _, name := range []string{"vm1", "data", "there"} {
		assert.Equal(t, "ex", r.state(r.a, "vg_two/"+name))
	}
}

func TestGuestMoveRunningCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) { r.threeDisks(); r.startVM1() }, func(t *testing.T, r *rig) {
		w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
		w.tick = r.allCatchUp
		v := w.end()
		if v.Outcome != command.Done {
			require.Less(t, r.copies, 2, "killed at %s: %s", r.kill.hit, v.Reason)
			require.Contains(t, v.Reason, "guest vm1 continues to use vg_san/vm1, vg_san/data")
		}
		r.allMoved(v.Outcome == command.Done)
		require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
		require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
	})
}

func TestGuestMoveRunningCancelled(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) { r.threeDisks(); r.startVM1() }, func(t *testing.T, r *rig) {
		w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
		w.tick = func(command.Status) { w.cancel("operator uid 0") }
		v := w.end()
		require.Equal(t, command.NotDone, v.Outcome)
		r.allMoved(false)
	})
}

// The copy of one disk is aborted: that of the other has no use any more.
func TestGuestMoveRunningAborted(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	r.startVM1()
	w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
	done := false
	w.tick = func(s command.Status) {
		if s.Where == command.Running && !done {
			done = true
			require.NoError(t, r.a.Virt.CatchUp(ctx, "vm1", "vda"))
			require.NoError(t, r.a.Virt.AbortCopy(ctx, "vm1", "vdb"))
		}
	}
	v := w.end()
	assert.Equal(t, command.Verdict{
		Outcome: command.NotDone,
		Reason:  "cannot move vg_san/vm1 to vg_two/vm1, vg_san/data to vg_two/data: the block copy ended before it was synchronized; guest vm1 continues to use vg_san/vm1, vg_san/data",
	}, v)
	r.allMoved(false)
}

// plan is what --plan shows.
func (r *rig) plan(h *Host, kind string, args any) []api.PlannedVolume {
	r.t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.t, err)
	p, err := r.kind(h, kind).Plan(ctx, doc)
	require.NoError(r.t, err)
	return p.Volumes
}

func TestPlans(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	off := "another volume group; the guest is shut off: qemu-img copies and verifies the data"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "stays", Reason: "already in that volume group"},
		{Volume: "vg_san/vm1", Disk: "vda", Tier: "full", To: "vg_two/vm1", Bytes: rigSize, Reason: off},
		{Volume: "vg_san/data", Disk: "vdb", Tier: "full", To: "vg_two/data", Bytes: rigSize, Reason: off},
	}, r.plan(r.a, api.KindGuestMove, guestMoveArgs))
	some := guestMoveArgs
	some.Disks, some.Format = []string{"vg_san/data"}, "qcow2"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "stays", Reason: "not selected with --disk"},
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "stays", Reason: "not selected with --disk"},
		{Volume: "vg_san/data", Disk: "vdb", Tier: "full", To: "vg_two/data", Bytes: rigSize, Reason: off + ", from raw to qcow2"},
	}, r.plan(r.a, api.KindGuestMove, some))
	require.Equal(t, command.Done, r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/data", ToHost: "kvm-a"}).end().Outcome)
	free := "shared volume group; the lock is free and is acquired when the guest starts"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "transfer", To: "kvm-b", Reason: free},
		{Volume: "vg_san/data", Guest: "vm1", Disk: "vdb", Tier: "transfer", To: "kvm-b", Reason: "same volume group; only the lock is transferred from kvm-a to kvm-b"},
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "transfer", To: "kvm-b", Reason: free},
	}, r.plan(r.a, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}))
	r.startVM1()
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "full", To: "vg_two/vm1", Bytes: rigSize, Reason: "another volume group; guest vm1 is running: libvirt mirrors the disk and then pivots"},
	}, r.plan(r.a, api.KindVolumeMove, moveArgs))
	for _, v := range r.plan(r.a, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}) {
		assert.Equal(t, "shared volume group; the lock is handed over during the live migration", v.Reason)
	}
	assert.False(t, r.exists("vg_two/vm1"))
}

func TestGuestMoveRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	for _, tt := range []struct {
		args api.GuestMoveArgs
		want string
	}{
		{api.GuestMoveArgs{Guest: "vm1"}, "no destination for guest vm1; specify --to-vg, --to-dir or --to-host"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "a", ToDir: "/b"}, "--to-vg and --to-dir cannot be used together"},
		{api.GuestMoveArgs{Guest: "vm9", ToVG: "vg_two"}, "guest vm9 is neither running nor defined on any host; check the name with 'virtlvm guest list --all'"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_none"}, "volume group vg_none was not found on this host"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vdx"}}, "guest vm1 has no disk vdx"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vdc"}}, "guest vm1 has no disk to move to vg_two: each disk is already there or is not a writable managed volume"},
		{api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-a"}, "guest vm1 is already on kvm-a"},
		{api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", Format: "raw"}, "--disk and --format cannot be used with --to-host"},
	} {
		_, err := r.ask(r.a, api.KindGuestMove, tt.args)
		require.EqualError(t, err, tt.want)
	}
}

// Two disks of one name in different volume groups cannot both keep it.
func TestGuestMoveOntoOneName(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	require.NoError(t, r.c.SAN.AddVG(san.VGSpec{Name: "vg_three"}))
	r.volume("vg_three", "vm1", rigSize)
	_, err := r.a.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "/dev/vg_three/vm1"}))
	require.NoError(t, err)
	_, err = r.ask(r.a, api.KindGuestMove, guestMoveArgs)
	require.EqualError(t, err, "vg_san/vm1 and vg_three/vm1 would both become vg_two/vm1; move one of them first, with 'virtlvm volume move --name'")
}

// The host dies when the first of two disks is given up for its copy, and another guest writes the second: nobody
// but a person can tell what shall become of that.
func TestGuestMoveOffHalfDecided(t *testing.T) {
	suite.Ordinary(t)
	for name, written := range map[string]bool{"the daemon dies": false, "the host dies": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.threeDisks()
			r.mortal()
			define(t, r.b, "vm2", 2, Disk{Path: "data"})
			w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
			r.kill.arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", true)
			if !written {
				require.Equal(t, command.Done, w.end().Outcome)
				require.NotEmpty(t, r.kill.hit)
				r.allMoved(true)
				return
			}
			w.restart = func() {
				r.a.PowerCut()
				r.expire()
				require.NoError(t, r.b.Virt.Start(ctx, "vm2"))
				require.NoError(t, r.b.Virt.Destroy(ctx, "vm2"))
				r.boot()
			}
			v := w.end()
			require.NotEmpty(t, r.kill.hit)
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Empty(t, r.tags("vg_san/vm1"))
			assert.Empty(t, r.tags("vg_san/data"))
			assert.NoError(t, r.b.Virt.Start(ctx, "vm2"))
		})
	}
}

// It dies when the first copy is called complete: by then all sources were given up, and the second one is removed.
func TestGuestMoveOffAndASourceGoes(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.threeDisks()
	r.mortal()
	w := r.mustAsk(r.a, api.KindGuestMove, guestMoveArgs)
	r.kill.arm(0, "Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", true)
	w.restart = func() {
		r.a.PowerCut()
		r.expire()
		out, err := r.b.Run("lvremove", "-y", "vg_san/data")
		require.NoError(t, err, out)
		r.boot()
	}
	v := w.end()
	require.NotEmpty(t, r.kill.hit)
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, pathsAfter, r.paths())
	assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.tags("vg_two/data"))
}

// A guest that is off goes with the lock that its host has kept.
func TestGuestMoveToHostOff(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		require.Equal(r.t, command.Done, r.mustAsk(r.a, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"}).end().Outcome)
		require.NoError(r.t, os.Remove(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml")))
		r.asked = 0
	}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}).end()
		if v.Outcome != command.Done {
			// Without a daemon here the hook there may have refused it.
			require.NotEmpty(t, r.kill.hit, v.Reason)
			require.True(t, r.isDefined(r.a), v.Reason)
			require.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))
			return
		}
		require.Contains(t, v.Reason, "guest vm1 is defined on kvm-b, and no longer on kvm-a")
		require.False(t, r.isDefined(r.a))
		require.True(t, r.isDefined(r.b))
		require.Equal(t, "off", r.state(r.a, "vg_san/vm1"))
		// Killed in the midst of the transfer, its host may have let go without the other's taking.
		if r.kill.hit == "" {
			require.Equal(t, "guest vm1 is defined on kvm-b, and no longer on kvm-a; the lock of vg_san/vm1 was transferred", v.Reason)
			require.Equal(t, "ex", r.state(r.b, "vg_san/vm1"))
		}
		require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	})
}

func TestGuestMigrateOffline(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	offline := api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}
	require.NoError(t, os.Remove(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml")))
	v := r.mustAsk(r.a, api.KindGuestMigrate, offline).end()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "guest vm1 is defined on kvm-b"}, v)
	assert.True(t, r.isDefined(r.a))
	assert.True(t, r.isDefined(r.b))
	assert.Equal(t, "off", r.state(r.b, "vg_san/vm1"), "nobody held it")
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	_, err := r.ask(r.a, api.KindGuestMigrate, offline)
	require.EqualError(t, err, "guest vm1 is running on kvm-b; run the command there, or omit --host")
	_, err = r.ask(r.b, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a", Offline: true})
	require.EqualError(t, err, "guest vm1 is running on kvm-b; shut it down, or omit --offline")
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	// A volume that is used elsewhere.
	r.volume("vg_san", "data", rigSize)
	r.redefineVM1(Disk{Path: "data"})
	_, err = r.b.Virt.Define(ctx, XML("vm2", UUID(2), Disk{Path: "data"}))
	require.NoError(t, err)
	require.NoError(t, r.b.Virt.Start(ctx, "vm2"))
	_, err = r.ask(r.a, api.KindGuestMigrate, offline)
	require.NoError(t, err, "it is already on the destination")
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm2"))
}
