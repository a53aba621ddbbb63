package move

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// diskPaths returns the disks of vm1 in its definition on host a.
func diskPaths(r *rig.Rig) []string {
	r.T.Helper()
	var all []string
	for _, d := range r.Definition().Disks {
		all = append(all, d.Source.Path)
	}
	return all
}

var (
	pathsBefore = []string{"/dev/vg_san/vm1", "/dev/vg_san/data", "/dev/vg_two/there"}
	pathsAfter  = []string{"/dev/vg_two/vm1", "/dev/vg_two/data", "/dev/vg_two/there"}
)

// allMoved: both disks are on vg_two, and the third is as it was; or none has moved.
func allMoved(r *rig.Rig, moved bool) {
	r.T.Helper()
	for _, name := range []string{"vm1", "data"} {
		require.Equal(r.T, moved, r.Exists("vg_two/"+name), name)
		if moved {
			require.Equal(r.T, []string{"virtlvm.superseded"}, r.Tags("vg_san/"+name))
			require.Equal(r.T, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/"+name))
			require.Equal(r.T, "off", r.State(r.A, "vg_san/"+name))
		} else {
			require.Empty(r.T, r.Tags("vg_san/"+name))
		}
	}
	want := pathsBefore
	if moved {
		want = pathsAfter
	}
	require.Equal(r.T, want, diskPaths(r))
	require.Empty(r.T, r.Tags("vg_two/there"))
	r.Released(r.A)
}

func TestGuestMoveOff(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "vg_two/vm1 is a verified copy of vg_san/vm1, and is disk vda of guest vm1; vg_san/vm1 is marked as superseded: "+
		"delete it when you no longer need it; "+
		"vg_two/data is a verified copy of vg_san/data, and is disk vdb of guest vm1; vg_san/data is marked as superseded: "+
		"delete it when you no longer need it"+rig.AlsoOnB("vg_two/vm1")+rig.AlsoOnB("vg_two/data"), v.Reason)
	allMoved(r, true)
	require.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_two/vm1")))
	require.True(t, bytes.Equal(r.Content("vg_san/data"), r.Content("vg_two/data")))
	r.StartVM1()
	for _, name := range []string{"vm1", "data", "there"} {
		assert.Equal(t, "ex", r.State(r.A, "vg_two/"+name))
	}
}

func TestGuestMoveOffCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, (*rig.Rig).ThreeDisks, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs).End()
		if v.Outcome != command.Done {
			require.Zero(t, r.Jobs["kvm-a"].Begun(), "killed at %s: %s", r.Kill.Hit, v.Reason)
		}
		allMoved(r, v.Outcome == command.Done)
	})
}

// The second of two disks cannot be copied: the first stays where it was, too.
func TestGuestMoveOffFails(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	cluster.AddFault(t, r.Cluster, san.Fault{
		Kind: san.FaultExit, Tool: "qemu-img", Match: "convert", Nth: 2, ExitCode: 1,
		Stderr: "qemu-img: error while reading at byte 0: Input/output error\n",
	})
	v := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Regexp(t, `^cannot move vg_san/vm1 to vg_two/vm1, vg_san/data to vg_two/data: the copy to vg_two/(vm1|data) failed: `+
		`qemu-img: error while reading at byte 0: Input/output error \(exit code 1\)$`, v.Reason) // either copy may begin second
	allMoved(r, false)
	r.StartVM1()
}

// The guest record moves with the disks, in a second part that the failure aborts.
func TestFailedMoveOfARegisteredGuestIsNotReportedAsCancelled(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "lvcreate", Match: "vg_two", Stderr: "  Insufficient free space\n"})
	v := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "Insufficient free space")
	assert.NotContains(t, v.Reason, "cancelled")
}

// Hours after the volumes were made the name of the second one is another volume's: that is not written over.
func TestGuestMoveOffToANameThatHasChanged(t *testing.T) {
	suite.Ordinary(t)
	t.Run("side by side", func(t *testing.T) { moveToAChangedName(t, 0, 1) })
	t.Run("in turn", func(t *testing.T) { moveToAChangedName(t, 100, 2) }) // the first disk has been looked at and copied
}

// moveToAChangedName replaces a destination before a step of the job.
func moveToAChangedName(t *testing.T, bandwidth int64, before int) {
	r := rig.New(t)
	r.ThreeDisks()
	r.Jobs["kvm-a"].Gate = func(_ string, step int) {
		if step != before {
			return
		}
		_, err := r.A.Run("lvremove", "-qq", "-y", "vg_two/data")
		assert.NoError(t, err)
		r.AddVolume("vg_two", "data", rig.Size)
		assert.NoError(t, os.WriteFile(r.Data("vg_two/data"), rig.Pattern(), 0o600))
		_, err = r.A.Run("lvchange", "-aey", "vg_two/data")
		assert.NoError(t, err)
	}
	args := rig.GuestMoveArgs
	args.Bandwidth = bandwidth
	v := r.MustAsk(r.A, api.KindGuestMove, args).End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "was replaced")
	assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_two/data")))
}

func TestGuestMoveRunning(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
	var seen []command.Status
	w.Tick = func(s command.Status) {
		seen = append(seen, s)
		if len(seen) == 2 {
			// Only one has caught up: nothing pivots.
			require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
		}
		if len(seen) == 4 {
			require.Equal(t, "/dev/vg_san/vm1", diskPaths(r)[0])
			r.AllCatchUp(s)
		}
	}
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, command.Running, seen[3].State)
	allMoved(r, true)
	for _, name := range []string{"vm1", "data", "there"} {
		assert.Equal(t, "ex", r.State(r.A, "vg_two/"+name))
	}
}

func TestGuestMoveRunningCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) { r.ThreeDisks(); r.StartVM1() }, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
		w.Tick = r.AllCatchUp
		v := w.End()
		if v.Outcome != command.Done {
			require.Less(t, r.Copies, 2, "killed at %s: %s", r.Kill.Hit, v.Reason)
			require.Contains(t, v.Reason, "guest vm1 continues to use vg_san/vm1, vg_san/data")
		}
		allMoved(r, v.Outcome == command.Done)
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	})
}

func TestGuestMoveRunningCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) { r.ThreeDisks(); r.StartVM1() }, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
		w.Tick = func(command.Status) { w.Cancel("operator uid 0") }
		v := w.End()
		require.Equal(t, command.NotDone, v.Outcome)
		allMoved(r, false)
	})
}

// The copy of one disk is aborted: that of the other has no use any more.
func TestGuestMoveRunningAborted(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
	done := false
	w.Tick = func(s command.Status) {
		if s.State == command.Running && !done {
			done = true
			require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
			require.NoError(t, r.A.Virt.AbortCopy(ctx, "vm1", "vdb"))
		}
	}
	v := w.End()
	assert.Equal(t, command.Verdict{
		Outcome: command.NotDone,
		Reason: "cannot move vg_san/vm1 to vg_two/vm1, vg_san/data to vg_two/data: the block copy ended before it was synchronized; " +
			"guest vm1 continues to use vg_san/vm1, vg_san/data",
	}, v)
	allMoved(r, false)
}

// plannedVolumes is what --plan shows.
func plannedVolumes(r *rig.Rig, h *cluster.Host, kind string, args any) []api.PlannedVolume {
	r.T.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.T, err)
	p, err := r.Kind(h, kind).Plan(ctx, doc)
	require.NoError(r.T, err)
	return p.Volumes
}

func TestPlans(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	off := "another volume group; the guest is shut off: qemu-img copies and verifies the data"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "stays", Reason: "already in that volume group"},
		{Volume: "vg_san/vm1", Disk: "vda", Tier: "full", To: "vg_two/vm1", Bytes: rig.Size, Reason: off},
		{Volume: "vg_san/data", Disk: "vdb", Tier: "full", To: "vg_two/data", Bytes: rig.Size, Reason: off},
	}, plannedVolumes(r, r.A, api.KindGuestMove, rig.GuestMoveArgs))
	some := rig.GuestMoveArgs
	some.Disks, some.Format = []string{"vg_san/data"}, "qcow2"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "stays", Reason: "not selected with --disk"},
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "stays", Reason: "not selected with --disk"},
		{Volume: "vg_san/data", Disk: "vdb", Tier: "full", To: "vg_two/data", Bytes: rig.Size, Reason: off + ", from raw to qcow2"},
	}, plannedVolumes(r, r.A, api.KindGuestMove, some))
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/data", ToHost: "kvm-a"}).End().Outcome)
	free := "shared volume group; the lock is free and is acquired when the guest starts"
	assert.Equal(t, []api.PlannedVolume{
		{Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "transfer", To: "kvm-b", Reason: free},
		{
			Volume: "vg_san/data", Guest: "vm1", Disk: "vdb", Tier: "transfer", To: "kvm-b",
			Reason: "same volume group; only the lock is transferred from kvm-a to kvm-b",
		},
		{Volume: "vg_two/there", Guest: "vm1", Disk: "vdc", Tier: "transfer", To: "kvm-b", Reason: free},
	}, plannedVolumes(r, r.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}))
	r.StartVM1()
	assert.Equal(t, []api.PlannedVolume{
		{
			Volume: "vg_san/vm1", Guest: "vm1", Disk: "vda", Tier: "full", To: "vg_two/vm1", Bytes: rig.Size,
			Reason: "another volume group; guest vm1 is running: libvirt mirrors the disk and then pivots",
		},
	}, plannedVolumes(r, r.A, api.KindVolumeMove, rig.MoveArgs))
	for _, v := range plannedVolumes(r, r.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}) {
		assert.Equal(t, "shared volume group; the lock is handed over during the live migration", v.Reason)
	}
	assert.False(t, r.Exists("vg_two/vm1"))
}

func TestGuestMoveRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	for _, tt := range []struct {
		args api.GuestMoveArgs
		want string
	}{
		{api.GuestMoveArgs{Guest: "vm1"}, "no destination for guest vm1; specify --to-vg, --to-dir or --to-host"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "a", ToDir: "/b"}, "--to-vg and --to-dir cannot be used together"},
		{
			api.GuestMoveArgs{Guest: "vm9", ToVG: "vg_two"},
			"guest vm9 is neither running nor defined on any host; check the name with 'virtlvm list'",
		},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_none"}, "volume group vg_none was not found on this host"},
		{api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vdx"}}, "guest vm1 has no disk vdx"},
		{
			api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vdc"}},
			"guest vm1 has no disk to move to vg_two: each disk is already there or is not a writable managed volume",
		},
		{api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-a"}, "guest vm1 is already on kvm-a"},
		{api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", Format: "raw"}, "--disk and --format cannot be used with --to-host"},
	} {
		_, err := r.Ask(r.A, api.KindGuestMove, tt.args)
		require.EqualError(t, err, tt.want)
	}
}

// Two disks of one name in different volume groups cannot both keep it.
func TestGuestMoveOntoOneName(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, r.Cluster.SAN.AddVG(san.VGSpec{Name: "vg_three"}))
	r.AddVolume("vg_three", "vm1", rig.Size)
	_, err := r.A.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/dev/vg_three/vm1"}))
	require.NoError(t, err)
	_, err = r.Ask(r.A, api.KindGuestMove, rig.GuestMoveArgs)
	require.EqualError(t, err,
		"vg_san/vm1 and vg_three/vm1 would both become vg_two/vm1; move one of them first, with another --name")
}

// The host dies when the first of two disks is given up for its copy, and another guest writes the second: nobody
// but a person can tell what shall become of that.
func TestGuestMoveOffHalfDecided(t *testing.T) {
	suite.Ordinary(t)
	for name, written := range map[string]bool{"the daemon dies": false, "the host dies": true} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.ThreeDisks()
			r.MakeMortal()
			cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "data"})
			w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
			r.Kill.Arm(0, "Retag vg_san/vm1[virtlvm.superseded virtlvm.pivot=kvm-a-7] []", true)
			if !written {
				require.Equal(t, command.Done, w.End().Outcome)
				require.NotEmpty(t, r.Kill.Hit)
				allMoved(r, true)
				return
			}
			w.Restart = func() {
				r.A.PowerCut()
				r.Expire()
				require.NoError(t, r.B.Virt.Start(ctx, "vm2"))
				require.NoError(t, r.B.Virt.Destroy(ctx, "vm2"))
				r.BootA()
			}
			v := w.End()
			require.NotEmpty(t, r.Kill.Hit)
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.Empty(t, r.Tags("vg_san/vm1"))
			assert.Empty(t, r.Tags("vg_san/data"))
			assert.NoError(t, r.B.Virt.Start(ctx, "vm2"))
		})
	}
}

// It dies when the first copy is called complete: by then all sources were given up, and the second one is removed.
func TestGuestMoveOffAndASourceGoes(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ThreeDisks()
	r.MakeMortal()
	w := r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs)
	r.Kill.Arm(0, "Retag vg_two/vm1[] [virtlvm.incomplete=kvm-a-7 virtlvm.pivot=kvm-a-7]", true)
	w.Restart = func() {
		r.A.PowerCut()
		r.Expire()
		out, err := r.B.Run("lvremove", "-y", "vg_san/data")
		require.NoError(t, err, out)
		r.BootA()
	}
	v := w.End()
	require.NotEmpty(t, r.Kill.Hit)
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, pathsAfter, diskPaths(r))
	assert.Equal(t, []string{"virtlvm.command=kvm-a-7"}, r.Tags("vg_two/data"))
}

// A guest that is off goes with the lock that its host has kept.
func TestGuestMoveToHostOff(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		require.Equal(r.T, command.Done, r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-a"}).End().Outcome)
		require.NoError(r.T, os.Remove(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml")))
		r.Asked = 0
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}).End()
		if v.Outcome != command.Done {
			// Without a daemon here the hook there may have refused it.
			require.NotEmpty(t, r.Kill.Hit, v.Reason)
			require.True(t, r.IsDefined(r.A), v.Reason)
			require.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))
			return
		}
		require.Contains(t, v.Reason, "guest vm1 is defined on kvm-b, and no longer on kvm-a")
		require.False(t, r.IsDefined(r.A))
		require.True(t, r.IsDefined(r.B))
		require.Equal(t, "off", r.State(r.A, "vg_san/vm1"))
		// Killed in the midst of the transfer, its host may have let go without the other's taking.
		if r.Kill.Hit == "" {
			require.Equal(t, "guest vm1 is defined on kvm-b, and no longer on kvm-a; the lock of vg_san/vm1 was transferred", v.Reason)
			require.Equal(t, "ex", r.State(r.B, "vg_san/vm1"))
		}
		require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	})
}

func TestGuestMigrateOffline(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	offline := api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}
	require.NoError(t, os.Remove(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml")))
	v := r.MustAsk(r.A, api.KindGuestMigrate, offline).End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "guest vm1 is defined on kvm-b"}, v)
	assert.True(t, r.IsDefined(r.A))
	assert.True(t, r.IsDefined(r.B))
	assert.Equal(t, "off", r.State(r.B, "vg_san/vm1"), "nobody held it")
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	_, err := r.Ask(r.A, api.KindGuestMigrate, offline)
	require.EqualError(t, err, "guest vm1 is running on kvm-b; repeat the command with --host kvm-b")
	_, err = r.Ask(r.B, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a", Offline: true})
	require.EqualError(t, err, "guest vm1 is running on kvm-b; shut it down, or omit --offline")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	// A volume that is used elsewhere.
	r.AddVolume("vg_san", "data", rig.Size)
	r.RedefineVM1(cluster.Disk{Path: "data"})
	_, err = r.B.Virt.Define(ctx, cluster.XML("vm2", cluster.UUID(2), cluster.Disk{Path: "data"}))
	require.NoError(t, err)
	require.NoError(t, r.B.Virt.Start(ctx, "vm2"))
	_, err = r.Ask(r.A, api.KindGuestMigrate, offline)
	require.NoError(t, err, "it is already on the destination")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm2"))
}
