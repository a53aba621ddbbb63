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
	"virtlvm/internal/disk/chain"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestGuestSnapshotRevertKeepsNewerOnes(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	const name = `a <b> & "c"/$(d)`
	r.cloneSource()
	r.completes(api.KindSnapshotCreate, ofVM1(name))
	r.rejects(api.KindSnapshotCreate, ofVM1(name), "already has")
	r.volume("vg_two", "data", rigSize)
	r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"})
	r.putFile(r.a, "/vm1_VARS.fd", "later")
	r.completes(api.KindSnapshotCreate, ofVM1("two"))
	two := r.declared(r.a)

	r.completes(api.KindSnapshotRevert, ofVM1(name))
	assert.False(t, r.exists(two[0][0]) || r.exists(two[1][0]))
	for _, h := range r.c.Hosts {
		require.Len(t, r.declared(h), 1)
		assert.Equal(t, []string{"vg_san/vm1"}, r.declared(h)[0][1:])
		variables, _ := os.ReadFile(h.dir + "/vm1_VARS.fd")
		assert.Equal(t, "variables", string(variables))
	}

	r.undefine(r.b)
	r.a.PowerCut()
	r.expire()
	r.succeedsOn(r.b, api.KindSnapshotRevert, ofVM1("two"))
	assert.Equal(t, two[0][1:], r.declared(r.b)[0][1:])
	assert.Equal(t, two[1][1:], r.declared(r.b)[1][1:])
	variables, _ := os.ReadFile(r.b.dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	assert.Equal(t, name, r.listed(r.b)[1].Parent)

	r.boot()
	require.Error(t, r.a.Virt.Start(ctx, "vm1"))
	r.rejects(api.KindSnapshotCreate, ofVM1("three"), "snapshot repair")
	r.completes(api.KindSnapshotRepair, repairArgs)
	assert.Equal(t, r.declared(r.b), r.declared(r.a))
	variables, _ = os.ReadFile(r.a.dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	r.startVM1()
}

func TestGuestSnapshotOfRunningGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.withAgent()
	r.startVM1()
	assert.Contains(t, r.completes(api.KindSnapshotCreate, ofVM1("")), "file systems frozen")
	assert.Equal(t, 1, r.thawed)
	r.slow = true
	withSnapshot(r)
	assert.Contains(t, r.mustAsk(r.a, api.KindSnapshotCreate, ofVM1("one")).end().Reason, "already has")
	r.linearSnapshots(r.b, 2)
	r.rejects(api.KindSnapshotRevert, ofVM1("one"), "shut it down")
	r.completes(api.KindGuestMigrate, migrateArgs)
	r.rejects(api.KindSnapshotRevert, ofVM1("one"), "running on kvm-b")
}

func TestGuestSnapshotRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.rejects(api.KindSnapshotCreate, ofVM1("a\nb"), "invalid snapshot name")
	r.rejects(api.KindSnapshotCreate, api.GuestSnapshotArgs{Guest: "other"}, "not defined")
	r.rejects(api.KindSnapshotRevert, ofVM1(""), "no current snapshot")
	r.rejects(api.KindSnapshotRevert, ofVM1("one"), `no snapshot "one"`)
	image := r.save(r.b)
	r.rejects(api.KindSnapshotCreate, ofVM1("one"), "managed-save image on kvm-b")
	require.NoError(t, os.Remove(image))
	r.redefineVM1(Disk{Path: "vm1"}, Disk{Path: "/srv/disk.img"})
	r.rejects(api.KindSnapshotCreate, ofVM1("one"), "disk vdb of guest vm1 is not on a managed volume")

	top, format := "vm1", "raw"
	for i := 2; i < chain.MaxDepth; i++ {
		header := san.Qcow2Image(rigSize, "/dev/vg_san/"+top, format)
		top, format = fmt.Sprint("layer", i), "qcow2"
		r.volume("vg_san", top, rigSize)
		require.NoError(t, os.WriteFile(r.data("vg_san/"+top), header, 0o600))
	}
	r.redefineVM1(Disk{Path: top, Format: format})
	withSnapshot(r)
	r.rejects(api.KindSnapshotCreate, ofVM1("two"), "maximum chain depth")
	_, err := r.a.Run("lvchange", "--deltag", model.TagFrozen, "vg_san/"+top)
	require.NoError(t, err)
	r.rejects(api.KindSnapshotRevert, ofVM1("one"), "is damaged")
}

func TestGuestSnapshotAfterManualCommit(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withSnapshot(r)
	r.tag("vg_san/vm1", model.TagModified)
	r.startVM1()
	assert.Contains(t, r.listed(r.b)[0].Problem, "modified outside")
	r.completes(api.KindSnapshotCreate, ofVM1("two"))
	assert.Contains(t, r.listed(r.b)[0].Problem, "modified outside")
	assert.Empty(t, r.listed(r.b)[1].Problem)
}

func TestGuestSnapshotFailureChangesNothing(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_two", "data", rigSize)
	v, err := r.a.Engine().Lookup(ctx, "vg_two/data")
	require.NoError(t, err)
	r.volume("vg_two", "rest", v.VGFree)
	r.cloneSource(Disk{Path: "/dev/vg_two/data"})
	assert.Contains(t, r.mustAsk(r.a, api.KindSnapshotCreate, ofVM1("one")).end().Reason, "free space")
	r.cloneSource()
	r.linearSnapshots(r.a, 0)

	withSnapshot(r)
	before := r.declared(r.a)
	r.putFile(r.a, "/vm1_VARS.fd", "later")
	r.away = api.NewError(api.KindInternal, "unsupported machine type")
	r.unresponsive.Store(true)
	assert.Equal(t, command.NotDone, r.mustAsk(r.a, api.KindSnapshotRevert, ofVM1("one")).end().Outcome)
	assert.Equal(t, before, r.declared(r.a))
	variables, _ := os.ReadFile(r.a.dir + "/vm1_VARS.fd")
	assert.Equal(t, "later", string(variables))
	r.linearSnapshots(r.a, 1)
}

func TestGuestSnapshotExcludesOtherHosts(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	first, second := r.mustAsk(r.a, api.KindSnapshotCreate, ofVM1("one")), r.mustAsk(r.b, api.KindSnapshotCreate, ofVM1("two"))
	first.begun = true
	require.NoError(t, r.kind(r.a, first.kind).Start(ctx, first.c))
	assert.Contains(t, second.end().Reason, "another operation")
	require.Error(t, r.a.Virt.Start(ctx, "vm1"))
	assert.Equal(t, command.Done, first.end().Outcome)
	r.linearSnapshots(r.b, 1)
}

func TestGuestSnapshotContinuesBitmaps(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	file := r.data("vg_san/vm1")
	qemuTool(t, "qemu-img", "create", "-f", "qcow2", "--object", keyObject, "-o", "encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=1", file, "8M")
	opts, _ := r.images.open(file, "qcow2")
	qemuTool(t, "qemu-img", "bitmap", "--add", "--object", keyObject, "--image-opts", opts, "on")
	qemuTool(t, "qemu-img", "bitmap", "--add", "--disable", "--object", keyObject, "--image-opts", opts, "off")
	r.redefineVM1(Disk{Path: "vm1", Format: "qcow2", Extra: "<encryption format='luks'><secret type='passphrase' uuid='" + diskSecret + "'/></encryption>"})
	withSnapshot(r)
	opts, info := r.images.open("/dev/"+r.declared(r.a)[0][0], "qcow2")
	assert.Equal(t, []struct{ Name string }{{"on"}}, info.Specific.Data.Bitmaps)
	qemuTool(t, "qemu-io", "--object", keyObject, "--image-opts", opts, "-c", "write -P 0x51 0 64k")
	assert.False(t, bytes.Contains(r.content(r.declared(r.a)[0][0]), []byte("QQQQQQQQQQQQ")))

	r.completes(api.KindSnapshotRevert, ofVM1(""))
	_, info = r.images.open("/dev/"+r.declared(r.a)[0][0], "qcow2")
	assert.True(t, info.Encrypted)
	assert.Empty(t, info.Specific.Data.Bitmaps)
}

// The daemon is killed at each step. It either restarts, or its host stays down until the other has repaired the guest.
func TestGuestSnapshotSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	for name, c := range map[string]struct {
		kind     string
		before   func(*rig)
		hostDies bool
	}{
		"running":            {api.KindSnapshotCreate, (*rig).startVM1, false},
		"running, host dies": {api.KindSnapshotCreate, (*rig).startVM1, true},
		"stopped":            {api.KindSnapshotCreate, func(*rig) {}, false},
		"revert":             {api.KindSnapshotRevert, withSnapshot, false},
		"revert, host dies":  {api.KindSnapshotRevert, withSnapshot, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachCrash(t, func(r *rig) {
				if c.hostDies {
					r.volume("vg_san", "data", rigSize)
					for _, h := range r.c.Hosts {
						_, err := h.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}, Disk{Path: "data"}))
						require.NoError(r.t, err)
					}
				}
				c.before(r)
			}, func(_ *testing.T, r *rig) { r.interruptedSwitch(c.kind, c.hostDies) })
		})
	}
}

func (r *rig) interruptedSwitch(kind string, hostDies bool) {
	before := r.declared(r.b)
	at, after := r.kill.at, r.kill.after
	r.kill.arm(0, "", false)
	w := r.mustAsk(r.a, kind, ofVM1("one"))
	r.kill.arm(at, "", after)
	if hostDies {
		w.restart = func() {
			r.a.PowerCut()
			r.expire()
			r.succeedsOn(r.b, api.KindSnapshotRepair, repairArgs)
			require.NoError(r.t, r.b.Virt.Start(ctx, "vm1"))
			r.boot()
		}
	}
	v := w.end()
	assert.Equal(r.t, v.Outcome == command.Done, before[0][0] != r.declared(r.b)[0][0], v.Reason)
	if v.Outcome == command.Done || kind == api.KindSnapshotRevert {
		r.linearSnapshots(r.b, 1)
	} else {
		r.linearSnapshots(r.b, 0)
		assert.Empty(r.t, r.tags("vg_san/vm1"))
	}
	if !hostDies {
		assert.Equal(r.t, r.declared(r.a), r.declared(r.b))
	}
	assert.Empty(r.t, r.a.Engine().Holding())
}
