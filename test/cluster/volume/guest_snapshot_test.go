package volume

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/chain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestGuestSnapshotRevertKeepsNewerOnes(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	const name = `a <b> & "c"/$(d)`
	r.CloneSource()
	r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1(name))
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1(name), "already has")
	r.AddVolume("vg_two", "data", rig.Size)
	r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"})
	r.PutFile(r.A, "/vm1_VARS.fd", "later")
	r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
	two := r.Declared(r.A)

	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1(name))
	assert.False(t, r.Exists(two[0][0]) || r.Exists(two[1][0]))
	for _, h := range r.Cluster.Hosts {
		require.Len(t, r.Declared(h), 1)
		assert.Equal(t, []string{"vg_san/vm1"}, r.Declared(h)[0][1:])
		variables, _ := os.ReadFile(h.Dir + "/vm1_VARS.fd")
		assert.Equal(t, "variables", string(variables))
	}

	r.RemoveDefinition(r.B)
	r.A.PowerCut()
	r.Expire()
	r.SucceedsOn(r.B, api.KindSnapshotRevert, rig.SnapshotOfVM1("two"))
	assert.Equal(t, two[0][1:], r.Declared(r.B)[0][1:])
	assert.Equal(t, two[1][1:], r.Declared(r.B)[1][1:])
	variables, _ := os.ReadFile(r.B.Dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	assert.Equal(t, name, r.ListedSnapshots(r.B)[1].Parent)

	r.BootA()
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "(disk vda) does not exist")
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("three"), "snapshot repair")
	r.Completes(api.KindSnapshotRepair, rig.RepairArgs)
	assert.Equal(t, r.Declared(r.B), r.Declared(r.A))
	variables, _ = os.ReadFile(r.A.Dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	r.StartVM1()
}

func TestGuestSnapshotOfRunningGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withAgent(r)
	r.StartVM1()
	assert.Contains(t, r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("")), "file systems frozen")
	assert.Equal(t, 1, r.Thawed)
	r.Slow = true
	rig.WithSnapshot(r)
	assert.Contains(t, r.MustAsk(r.A, api.KindSnapshotCreate, rig.SnapshotOfVM1("one")).End().Reason, "already has")
	r.LinearSnapshots(r.B, 2)
	r.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"), "shut it down")
	r.Completes(api.KindGuestMigrate, rig.MigrateArgs)
	r.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"), "running on kvm-b")
}

func TestGuestSnapshotRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("a\nb"), "invalid snapshot name")
	r.Rejects(api.KindSnapshotCreate, api.GuestSnapshotArgs{Guest: "other"}, "not defined")
	r.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1(""), "no current snapshot")
	r.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"), `no snapshot "one"`)
	image := r.Save(r.B)
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"), "managed-save image on kvm-b")
	require.NoError(t, os.Remove(image))
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/srv/disk.img"})
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"), "disk vdb of guest vm1 is not on a managed volume")

	useLibvirt(r, debian12, r.A, r.B)
	top := stack(r, chain.MaxDepth-1)
	r.RedefineVM1(cluster.Disk{Path: top, Format: "qcow2"})
	rig.WithSnapshot(r)
	r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"), "maximum chain depth")
	_, err := r.A.Run("lvchange", "--deltag", model.TagFrozen, "vg_san/"+top)
	require.NoError(t, err)
	r.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"), "is damaged")
}

func TestGuestSnapshotAfterManualCommit(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithSnapshot(r)
	r.Tag("vg_san/vm1", model.TagModified)
	r.StartVM1()
	assert.Contains(t, r.ListedSnapshots(r.B)[0].Problem, "modified outside")
	r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
	assert.Contains(t, r.ListedSnapshots(r.B)[0].Problem, "modified outside")
	assert.Empty(t, r.ListedSnapshots(r.B)[1].Problem)
}

func TestGuestSnapshotFailureChangesNothing(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "data", rig.Size)
	v, err := r.A.Engine().Lookup(ctx, "vg_two/data")
	require.NoError(t, err)
	r.AddVolume("vg_two", "rest", v.VGFree)
	r.CloneSource(cluster.Disk{Path: "/dev/vg_two/data"})
	assert.Contains(t, r.MustAsk(r.A, api.KindSnapshotCreate, rig.SnapshotOfVM1("one")).End().Reason, "free space")
	r.CloneSource()
	r.LinearSnapshots(r.A, 0)

	rig.WithSnapshot(r)
	before := r.Declared(r.A)
	r.PutFile(r.A, "/vm1_VARS.fd", "later")
	r.Away = api.NewError(api.KindInternal, "unsupported machine type")
	r.Unresponsive.Store(true)
	assert.Equal(t, command.NotDone, r.MustAsk(r.A, api.KindSnapshotRevert, rig.SnapshotOfVM1("one")).End().Outcome)
	assert.Equal(t, before, r.Declared(r.A))
	variables, _ := os.ReadFile(r.A.Dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	r.LinearSnapshots(r.A, 1)
}

func TestGuestSnapshotExcludesOtherHosts(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	first, second := r.MustAsk(r.A, api.KindSnapshotCreate, rig.SnapshotOfVM1("one")), r.MustAsk(r.B, api.KindSnapshotCreate,
		rig.SnapshotOfVM1("two"))
	first.Begun = true
	require.NoError(t, r.Kind(r.A, first.Kind).Start(command.AsDaemon(ctx), first.Command))
	assert.Contains(t, second.End().Reason, "another operation")
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "is held on this host (kvm-a) by command")
	assert.Equal(t, command.Done, first.End().Outcome)
	r.LinearSnapshots(r.B, 1)
}

func TestGuestSnapshotContinuesBitmaps(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	file := r.Data("vg_san/vm1")
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", "--object", rig.KeyObject, "-o",
		"encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=1", file, "8M")
	opts, _ := r.Images.Open(file, "qcow2")
	rig.QEMUTool(t, "qemu-img", "bitmap", "--add", "--object", rig.KeyObject, "--image-opts", opts, "on")
	rig.QEMUTool(t, "qemu-img", "bitmap", "--add", "--disable", "--object", rig.KeyObject, "--image-opts", opts, "off")
	r.RedefineVM1(cluster.Disk{
		Path: "vm1", Format: "qcow2", Extra: "<encryption format='luks'><secret type='passphrase' uuid='" + rig.DiskSecret + "'/></encryption>",
	})
	rig.WithSnapshot(r)
	opts, info := r.Images.Open("/dev/"+r.Declared(r.A)[0][0], "qcow2")
	assert.Equal(t, []struct{ Name string }{{"on"}}, info.Specific.Data.Bitmaps)
	rig.QEMUTool(t, "qemu-io", "--object", rig.KeyObject, "--image-opts", opts, "-c", "write -P 0x51 0 64k")
	assert.False(t, bytes.Contains(r.Content(r.Declared(r.A)[0][0]), []byte("QQQQQQQQQQQQ")))

	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1(""))
	_, info = r.Images.Open("/dev/"+r.Declared(r.A)[0][0], "qcow2")
	assert.True(t, info.Encrypted)
	assert.Empty(t, info.Specific.Data.Bitmaps)
}

// The daemon is killed at each step. It either restarts, or its host stays down until the other has repaired the guest.
func TestGuestSnapshotSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	for name, c := range map[string]struct {
		kind     string
		before   func(*rig.Rig)
		hostDies bool
	}{
		"running":            {api.KindSnapshotCreate, (*rig.Rig).StartVM1, false},
		"running, host dies": {api.KindSnapshotCreate, (*rig.Rig).StartVM1, true},
		"stopped":            {api.KindSnapshotCreate, func(*rig.Rig) {}, false},
		"revert":             {api.KindSnapshotRevert, rig.WithSnapshot, false},
		"revert, host dies":  {api.KindSnapshotRevert, rig.WithSnapshot, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.EachCrash(t, func(r *rig.Rig) {
				if c.hostDies {
					r.AddVolume("vg_san", "data", rig.Size)
					for _, h := range r.Cluster.Hosts {
						_, err := h.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"}))
						require.NoError(r.T, err)
					}
				}
				c.before(r)
			}, func(_ *testing.T, r *rig.Rig) { interruptedSwitch(r, c.kind, c.hostDies) })
		})
	}
}

func interruptedSwitch(r *rig.Rig, kind string, hostDies bool) {
	before := r.Declared(r.B)
	at, after := r.Kill.At, r.Kill.After
	r.Kill.Arm(0, "", false)
	w := r.MustAsk(r.A, kind, rig.SnapshotOfVM1("one"))
	r.Kill.Arm(at, "", after)
	if hostDies {
		w.Restart = func() {
			r.A.PowerCut()
			r.Expire()
			r.SucceedsOn(r.B, api.KindSnapshotRepair, rig.RepairArgs)
			require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
			r.BootA()
		}
	}
	v := w.End()
	assert.Equal(r.T, v.Outcome == command.Done, before[0][0] != r.Declared(r.B)[0][0], v.Reason)
	if v.Outcome == command.Done || kind == api.KindSnapshotRevert {
		r.LinearSnapshots(r.B, 1)
	} else {
		r.LinearSnapshots(r.B, 0)
		assert.Empty(r.T, r.Tags("vg_san/vm1"))
	}
	if !hostDies {
		assert.Equal(r.T, r.Declared(r.A), r.Declared(r.B))
	}
	assert.Empty(r.T, r.A.Engine().Holding())
}
