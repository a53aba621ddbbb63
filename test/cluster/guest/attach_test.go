package guest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// attached: vm1 runs with the volume, holds it itself, and will start with it.
func attached(r *rig.Rig) {
	r.T.Helper()
	require.Equal(r.T, "ex", r.State(r.A, "vg_two/data"))
	v, err := r.A.Engine().Lookup(ctx, "vg_two/data")
	require.NoError(r.T, err)
	holds := r.A.Engine().HoldsOf(v.ID)
	require.Len(r.T, holds, 1)
	require.Equal(r.T, cluster.UUID(1), holds[0].Owner)
	require.Equal(r.T, map[string]string{"vda": "/dev/vg_san/vm1", "vdb": "/dev/vg_two/data"}, r.Disks())
	r.Released(r.A)
}

// notAttached: nothing has happened.
func notAttached(r *rig.Rig) {
	r.T.Helper()
	// A pass that has observed the guest just before a detach adopts the volume again, until the next one.
	for end := time.Now().Add(cluster.Patience); len(r.A.Engine().HoldsBy(cluster.UUID(1))) > 1 &&
		time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		r.A.Engine().Kick()
	}
	require.Equal(r.T, "off", r.State(r.A, "vg_two/data"))
	require.Equal(r.T, map[string]string{"vda": "/dev/vg_san/vm1"}, r.Disks())
	r.Released(r.A)
}

func TestGuestAttach(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	// Another host only retains it.
	require.NoError(t, r.B.Engine().Keep(ctx, retainRequest(r, "vg_two/data")))
	v := r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End()
	require.Equal(t, command.Verdict{
		Outcome: command.Done, Reason: "guest vm1 now uses vg_two/data as disk vdb, both live and in its definition",
	}, v)
	attached(r)
	assert.Equal(t, "off", r.State(r.B, "vg_two/data"))
	_, err := r.Ask(r.A, api.KindGuestAttach, rig.AttachArgs)
	require.EqualError(t, err, "guest vm1 already uses vg_two/data as disk vdb")

	v = r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/data", Live: true, Config: true}).End()
	require.Equal(t, command.Verdict{
		Outcome: command.Done, Reason: "guest vm1 no longer uses disk vdb (vg_two/data), both live and in its definition",
	}, v)
	notAttached(r)
	assert.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestAttach,
		api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", ReadOnly: true}).End().Outcome)
	assert.Equal(t, "sh", r.State(r.A, "vg_two/data"))
	assert.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdc"}).End().Outcome)
	notAttached(r)
}

func retainRequest(r *rig.Rig, name string) api.RetainRequest {
	v, err := r.A.Engine().Lookup(ctx, name)
	require.NoError(r.T, err)
	return api.RetainRequest{Volume: name, VGUUID: v.ID.VG, LVUUID: v.ID.LV}
}

func TestGuestAttachCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.WithData, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		attached(r)
	})
}

func TestGuestDetachCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		rig.WithData(r)
		require.Equal(r.T, command.Done, r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End().Outcome)
		r.Asked = 0
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		notAttached(r)
	})
}

// libvirt attaches the disk when it was asked once more already, and then refuses that.
func TestGuestAttachLate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	r.Slow = true
	v := r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true}).End()
	require.Equal(t, command.Done, v.Outcome)
	require.Equal(t, "guest vm1 now uses vg_two/data as disk vdb", v.Reason)
}

// What fails is undone, in the definition as well.
func TestGuestAttachFails(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		rig.WithData(r)
		cluster.AddFault(r.T, r.Cluster, san.Fault{
			Kind: san.FaultExit, Tool: "lvchange", Match: "vg_two/data",
			Stderr: "  LV locked by other host: vg_two/data\n  Failed to lock logical volume vg_two/data.\n",
		})
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End()
		require.Equal(t, command.NotDone, v.Outcome)
		require.Contains(t, v.Reason, "cannot attach vg_two/data to guest vm1: vg_two/data")
		notAttached(r)
	})
}

func TestGuestAttachCancelled(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.WithData, func(t *testing.T, r *rig.Rig) {
		w := r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs)
		w.Restart = func() { w.Host.StartDaemon(); w.Cancel("operator uid 1: not any more") }
		if v := w.End(); v.Outcome == command.Done {
			attached(r)
		} else {
			require.Equal(t, "cannot attach vg_two/data to guest vm1: it was cancelled: operator uid 1: not any more", v.Reason)
			notAttached(r)
		}
	})
}

// An image comes with what is below it.
func TestGuestAttachImage(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Template(san.Qcow2Image(3<<20, "", ""))
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindVolumeCreate,
		api.CreateArgs{Volume: "vg_two/data", Backing: "vg_san/base"}).End().Outcome)
	v := r.MustAsk(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "ex", r.State(r.A, "vg_two/data"))
	assert.Equal(t, "sh", r.State(r.A, "vg_san/base"))
	base, err := r.A.Engine().Lookup(ctx, "vg_san/base")
	require.NoError(t, err)
	holds := r.A.Engine().HoldsOf(base.ID)
	require.Len(t, holds, 1)
	assert.Equal(t, model.RoleBacking, holds[0].Role)
	v = r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/data"}).End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Equal(t, "off", r.State(r.A, "vg_san/base"))
}

// A guest can write any header to its disk: QEMU opens what that names, and the guest could read it.
func TestGuestAttachImageAboveAFile(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	r.AddVolume("vg_two", "mid", rig.Size)
	require.NoError(t, os.WriteFile(filepath.Join(r.A.Dir, "etc/shadow"), []byte("root:*"), 0o600))
	refused := func(backing, want string) {
		t.Helper()
		require.NoError(t, os.WriteFile(r.Data("vg_two/data"), san.Qcow2Image(3<<20, backing, "qcow2"), 0o600))
		args := rig.AttachArgs
		args.Format = "qcow2"
		for _, args.Live = range []bool{true, false} {
			_, err := r.Ask(r.A, api.KindGuestAttach, args)
			require.ErrorContains(t, err, want)
		}
		notAttached(r)
		assert.Equal(t, "off", r.State(r.A, "vg_two/mid"))
	}
	refused("/etc/shadow", `vg_two/data has the backing image "/etc/shadow", which is not a plain image on a volume`)
	refused("nbd://kvm-x/disk", `vg_two/data has the backing image "", which is not a plain image on a volume`)
	refused("/dev/vg_plain/root", "volume group vg_plain is not managed by virtlvm (lock type none); see [scope] in virtlvm.toml")
	require.NoError(t, os.WriteFile(r.Data("vg_two/mid"), san.Qcow2Image(3<<20, "/etc/shadow", "raw"), 0o600))
	refused("/dev/vg_two/mid", `vg_two/data has the backing image "/etc/shadow", which is not a plain image on a volume`)
}

func TestDiskThatTheGuestKeepsGoesWithIt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.IgnoresDetach = true
	w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda", Live: true})
	w.Command.Created = r.A.Now()
	w.Tries(1)
	assert.Contains(t, r.AllTags("vg_san/vm1"), model.TagDetached+cluster.UUID(1))
	w.Command.Created = r.A.Now().Add(-time.Hour)
	assert.Contains(t, w.End().Reason, "did not release disk vda")

	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	r.Completes(api.KindGuestDelete, rig.DeleteVM1)
	deleted(r)
}

// A guest that does not let go keeps the disk and its lock, and its definition.
func TestGuestDetachClings(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End().Outcome)
	r.IgnoresDetach = true
	w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true})
	w.Command.Created = r.A.Now()
	assert.Equal(t, "waiting for guest vm1 to release disk vdb", w.Tries(3).Reason)
	w.Command.Created = r.A.Now().Add(-time.Hour)
	assert.Equal(t, command.Verdict{
		Outcome: command.NotDone,
		Reason:  "guest vm1 did not release disk vdb (vg_two/data) within 1m0s; if it does so later, the lock is released automatically",
	}, w.End())
	attached(r)
	// It does so after all.
	require.NoError(t, r.A.Virt.Detach(ctx, "vm1", "vdb", false))
	r.A.Engine().Kick()
	require.Eventually(t, func() bool { return r.State(r.A, "vg_two/data") == "off" }, time.Minute, 5*time.Millisecond)
}

// A detach succeeds and updates the definition even if the guest's disks cannot be read just after the unplug.
func TestGuestDetachUnseen(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	require.Equal(t, command.Done, r.MustAsk(r.A, api.KindGuestAttach, rig.AttachArgs).End().Outcome)
	w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true})
	r.Detached = func() { r.Unreadable.Store(true) }
	tries := 0
	w.Tick = func(command.Status) { tries++; r.Unreadable.Store(false) }
	assert.Equal(t, command.Verdict{
		Outcome: command.Done, Reason: "guest vm1 no longer uses disk vdb (vg_two/data), both live and in its definition",
	}, w.End())
	assert.Equal(t, 1, tries)
	notAttached(r)
}

func TestGuestAttachRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	r.Template(san.Qcow2Image(3<<20, "", ""))
	cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "other"})
	r.AddVolume("vg_san", "other", rig.Size)
	with := func(change func(*api.AttachArgs)) api.AttachArgs {
		a := api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"}
		change(&a)
		return a
	}
	for _, tt := range []struct {
		args api.AttachArgs
		want string
	}{
		{
			with(func(a *api.AttachArgs) { a.Guest = "vm9" }),
			"guest vm9 is neither running nor defined on any host; check the name with 'virtlvm list'",
		},
		{
			with(func(a *api.AttachArgs) { a.Guest, a.Live = "vm2", true }),
			"guest vm2 is not running on kvm-a; specify --config to change its definition",
		},
		{with(func(a *api.AttachArgs) { a.Volume = "vg_two/none" }), "volume none does not exist in volume group vg_two"},
		{with(func(a *api.AttachArgs) { a.Volume = "vg_san/vm1" }), "guest vm1 already uses vg_san/vm1 as disk vda"},
		{
			with(func(a *api.AttachArgs) { a.Volume = "vg_san/base" }),
			"vg_san/base is a template or cluster disk and cannot be attached as a writable disk; specify --read-only",
		},
		{with(func(a *api.AttachArgs) { a.Target = "vda" }), "guest vm1 already has a disk vda; specify another --target"},
		{with(func(a *api.AttachArgs) { a.Target = "../x" }), `invalid disk target "../x"; specify a name such as vdb or sdb`},
		{with(func(a *api.AttachArgs) { a.Format = "vmdk" }), `unsupported format "vmdk"; specify raw or qcow2`},
	} {
		_, err := r.Ask(r.A, api.KindGuestAttach, tt.args)
		assert.EqualError(t, err, tt.want, "%+v", tt.args)
	}
	require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	_, err := r.Ask(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/other"})
	require.EqualError(t, err, "vg_san/other is in use on this host (kvm-a) by guest vm2 as a writable disk")
	_, err = r.Ask(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdz"})
	require.EqualError(t, err, "guest vm1 has no disk vdz on kvm-a")
}

// A plain attach-disk of a volume that is off is libvirt's to refuse, and is explained in the
// status until the volume is active; one that somebody has activated is held from then on, and
// given up when it is detached.
func TestPlainAttachDisk(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	r.AddVolume("vg_san", "data", rig.Size)
	attach := func(path string) error {
		return r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: path, Target: "vdb", Format: "raw"}, false)
	}
	plain := func() error { return attach("/dev/vg_two/data") }
	require.ErrorContains(t, plain(), "Cannot access storage file '/dev/vg_two/data': No such file or directory")
	for _, path := range []string{"/dev/vg_san/data", "/dev/vg_san/data", "/dev/vg_else/data", "/srv/none"} {
		require.ErrorContains(t, attach(path), "No such file or directory")
	}
	unopened := func() (texts []string) {
		for _, e := range r.A.Engine().Status(ctx).Events {
			if e.Kind == api.EventUnopened && e.Subject == "vg_san/data" {
				texts = append(texts, e.Text)
			} else {
				assert.NotContains(t, e.Text, "else")
			}
		}
		return texts
	}
	assert.Equal(t, []string{
		"libvirt could not open vg_san/data, which is not active on this host; 'virsh attach-disk' does not activate volumes, " +
			"so use 'virtlvm guest attach GUEST vg_san/data'",
	}, unopened())
	_, err := r.A.Run("lvchange", "-aey", "vg_san/data")
	require.NoError(t, err)
	assert.Empty(t, unopened())
	_, err = r.A.Run("lvchange", "-an", "vg_san/data")
	require.NoError(t, err)
	_, err = r.A.Run("lvchange", "-aey", "vg_two/data")
	require.NoError(t, err)
	require.NoError(t, plain())
	require.NoError(t, r.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
	v, err := r.A.Engine().Lookup(ctx, "vg_two/data")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(r.A.Engine().HoldsOf(v.ID)) == 1 }, time.Minute, 5*time.Millisecond)
	require.NoError(t, r.A.Virt.Detach(ctx, "vm1", "vdb", false))
	r.A.Engine().Kick()
	require.Eventually(t, func() bool { return r.State(r.A, "vg_two/data") == "off" }, time.Minute, 5*time.Millisecond)
}
