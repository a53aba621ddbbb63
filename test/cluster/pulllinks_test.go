package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster/suite"
)

const stillNeeded = "still needs its backing image"

// pullUnseen starts vm1, and completes a block pull while the daemon is down.
func (m *diskModel) pullUnseen() {
	m.power(true)
	m.a.StopDaemon()
	require.NoError(m.t, m.blockPull(m.a, "vm1", "vda"))
}

// losePull kills QEMU after such a pull.
func (m *diskModel) losePull() {
	m.pullUnseen()
	m.crashUnflushed()
}

func (m *diskModel) crashUnflushed() {
	require.NoError(m.t, m.a.Virt.Crash(ctx, "vm1"))
	m.a.StartDaemon()
	require.False(m.t, bytes.Equal(m.want, m.read("vm1")), "the pulled data is lost")
	m.awaitRelease()
}

func (m *diskModel) awaitRelease() {
	require.Eventually(m.t, func() bool { return len(m.a.Engine().HoldsBy(UUID(1))) == 0 }, patience, time.Millisecond)
}

// runsWith checks the data through the headers, and the number of images that QEMU has opened.
func (m *diskModel) runsWith(h *Host, images int) {
	m.t.Helper()
	m.compare("vm1", m.want)
	layers, err := m.liveLayers(h, "vm1", "vda")
	require.NoError(m.t, err)
	require.Len(m.t, layers, images)
}

func TestUnflushedPullIsUndoneOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	for _, declared := range []bool{true, false} {
		t.Run(fmt.Sprint("declared=", declared), func(t *testing.T) {
			m := linkedClone(newRig(t), false)
			if !declared {
				m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
			}
			m.pullUnseen()
			m.a.PowerCut()
			m.expire()
			m.a.Boot() // the model reads through its daemon
			require.False(t, bytes.Equal(m.want, m.read("vm1")), "the pulled data is lost")
			require.NoError(t, m.b.Virt.Start(ctx, "vm1"))
			m.runsWith(m.b, 2)
			assert.Equal(t, "sh", m.state(m.b, "vg_san/vm1"))
		})
	}
}

// The header has long been repaired when the definition is used.
func TestDefinitionAheadOfAPullIsRefusedAndRepaired(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.losePull()
	require.NoError(t, m.b.Virt.Start(ctx, "vm1"))
	require.NoError(t, m.b.Virt.Destroy(ctx, "vm1"))
	settled(t, m.b)
	require.ErrorContains(t, m.a.Virt.Start(ctx, "vm1"), stillNeeded)
	require.Eventually(t, func() bool { return len(m.declared(m.a)[0]) == 2 }, patience, time.Millisecond)
	m.power(true)
	m.runsWith(m.a, 2)
}

func TestUnflushedPullOfSnapshotLayers(t *testing.T) {
	suite.Ordinary(t)
	for _, kind := range []string{"raw", storage.LUKS} {
		t.Run(kind, func(t *testing.T) {
			m := twoSnapshots(newRig(t), kind)
			out, err := m.a.Run("lvextend", "-L", fmt.Sprint(8*rigSize, "b"), m.layerFiles("vm1")[0].Volume)
			require.NoError(t, err, out)
			m.losePull()
			_, err = recovery.Guest(ctx, m.a.Node().Deps(), UUID(1)) // as 'guest start' does
			require.NoError(t, err)
			require.NoError(t, m.a.Virt.Start(ctx, "vm1")) // power would restore the old header
			m.runsWith(m.a, 3)
			m.delete("two")
			m.verify()
		})
	}
}

func TestCommandsRespectAnUnflushedPull(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	m.losePull()
	m.rejects(api.KindVolumeTemplate, undoArgs, "is a backing image of vg_san/top")
	m.rejects(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/top", ToVG: "vg_two"}, stillNeeded)
	m.rejects(api.KindSnapshotCreate, ofVM1("one"), stillNeeded)
	assert.Equal(t, []string{"vg_san/vm1"}, m.flatten("vg_san/top").FormerBacking)
	m.completes(api.KindVolumeTemplate, undoArgs)
}

func TestFlushedPullIsKept(t *testing.T) {
	suite.Ordinary(t)
	for name, flush := range map[string]func(*diskModel){
		"by a proper stop": func(m *diskModel) {
			require.NoError(m.t, m.a.Virt.Destroy(ctx, "vm1"))
			m.a.StartDaemon()
		},
		"by the returning daemon": func(m *diskModel) {
			m.a.StartDaemon()
			require.NoError(m.t, m.a.Virt.Crash(ctx, "vm1"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := linkedClone(newRig(t), false)
			m.pullUnseen()
			flush(m)
			m.power(true)
			m.runsWith(m.a, 1)
			assert.Empty(t, m.lookUp("vg_san/top").TagsWith(storage.TagLink))
		})
	}
}

// QEMU's monitor does not report that a flush has failed.
func TestLinkOutlastsAFlushWithoutEffect(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.pullUnseen()
	require.NoError(t, m.a.Virt.LoseUnflushed("vm1"))
	m.a.StartDaemon()
	assert.Contains(t, fmt.Sprint(m.a.Engine().Status(ctx).Problems), "even after a flush")
	assert.Contains(t, m.flattening("vg_san/top").end().Reason, "even after a flush")
	assert.NotEmpty(t, m.lookUp("vg_san/top").TagsWith(storage.TagLink))
}

func TestAdministratorGetsARepairedImageAndMayReplaceIt(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.losePull()
	_, err := m.a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/top"}, "root")
	require.NoError(t, err)
	m.compare("vm1", m.want)
	qemuTool(t, "qemu-img", "rebase", "-u", "-b", "", m.data("vg_san/top"))
	m.want = m.read("vm1")
	m.power(true)
	m.runsWith(m.a, 1)
}

func TestImageThatReplacesAStoppedOverlayGetsNoChain(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	m.power(true)
	m.power(false)
	qemuTool(t, "qemu-img", "rebase", "-u", "-b", "", m.data("vg_san/top"))
	m.want = m.read("vm1")
	m.power(true)
	m.runsWith(m.a, 1)
}

func TestFlattenOfAnEarlierReleaseIsUndone(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.power(true)
	w := m.mustAsk(m.a, api.KindVolumeFlatten, flattenArgs)
	w.once()
	var plan map[string]json.RawMessage
	require.NoError(t, json.Unmarshal(w.c.Plan, &plan))
	delete(plan, "recorded")
	var err error
	w.c.Plan, err = json.Marshal(plan)
	require.NoError(t, err)
	link := m.lookUp("vg_san/top").TagsWith(storage.TagLink)[0]
	m.a.StopDaemon()
	m.changeLV("--deltag", link, "vg_san/top")
	require.NoError(t, m.completePull(m.a, "vm1", "vda"))
	m.crashUnflushed()
	v := w.end()
	require.NotEqual(t, command.Done, v.Outcome, v.Reason)
	m.verify()
}

func TestStopRightAfterAPullFreesTheChain(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	m.power(true)
	require.NoError(t, m.a.Virt.StartPull(ctx, "vm1", "vda"))
	require.NoError(t, m.completePull(m.a, "vm1", "vda"))
	m.power(false)
	m.completes(api.KindVolumeTemplate, undoArgs)
}
