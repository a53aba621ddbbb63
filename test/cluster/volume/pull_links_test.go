package volume

import (
	"bytes"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const stillNeeded = "still needs its backing image"

// pullUnseen starts vm1, and completes a block pull while the daemon is down.
func pullUnseen(m *rig.DiskModel) {
	m.SetPower(true)
	m.A.StopDaemon()
	require.NoError(m.T, m.BlockPull(m.A, "vm1", "vda"))
}

// losePull kills QEMU after such a pull.
func losePull(m *rig.DiskModel) {
	pullUnseen(m)
	crashUnflushed(m)
}

func crashUnflushed(m *rig.DiskModel) {
	require.NoError(m.T, m.A.Virt.Crash(ctx, "vm1"))
	m.A.StartDaemon()
	require.False(m.T, bytes.Equal(m.Want, m.Read("vm1")), "the pulled data is lost")
	awaitRelease(m)
}

func awaitRelease(m *rig.DiskModel) {
	require.Eventually(m.T, func() bool { return len(m.A.Engine().HoldsBy(cluster.UUID(1))) == 0 }, cluster.Patience, time.Millisecond)
}

// runsWith checks the data through the headers, and the number of images that QEMU has opened.
func runsWith(m *rig.DiskModel, h *cluster.Host, images int) {
	m.T.Helper()
	m.Compare("vm1", m.Want)
	layers, err := m.LiveLayers(h, "vm1", "vda")
	require.NoError(m.T, err)
	require.Len(m.T, layers, images)
}

func TestUnflushedPullIsUndoneOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	for _, declared := range []bool{true, false} {
		t.Run(fmt.Sprint("declared=", declared), func(t *testing.T) {
			m := rig.LinkedClone(rig.New(t), false)
			if !declared {
				m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
			}
			pullUnseen(m)
			m.A.PowerCut()
			m.Expire()
			m.A.Boot() // the model reads through its daemon
			require.False(t, bytes.Equal(m.Want, m.Read("vm1")), "the pulled data is lost")
			require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
			runsWith(m, m.B, 2)
			assert.Equal(t, "sh", m.State(m.B, "vg_san/vm1"))
		})
	}
}

// The header has long been repaired when the definition is used.
func TestDefinitionAheadOfAPullIsRefusedAndRepaired(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	losePull(m)
	require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
	require.NoError(t, m.B.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitSettled(t, m.B)
	require.ErrorContains(t, m.A.Virt.Start(ctx, "vm1"), stillNeeded)
	require.Eventually(t, func() bool { return len(m.Declared(m.A)[0]) == 2 }, cluster.Patience, time.Millisecond)
	m.SetPower(true)
	runsWith(m, m.A, 2)
}

func TestUnflushedPullOfSnapshotLayers(t *testing.T) {
	suite.Ordinary(t)
	for _, kind := range []string{"raw", storage.LUKS} {
		t.Run(kind, func(t *testing.T) {
			m := twoSnapshots(rig.New(t), kind)
			out, err := m.A.Run("lvextend", "-L", fmt.Sprint(8*rig.Size, "b"), m.LayerFiles("vm1")[0].Volume)
			require.NoError(t, err, out)
			losePull(m)
			_, err = recovery.Guest(ctx, m.A.Node().Deps(), cluster.UUID(1)) // as 'guest start' does
			require.NoError(t, err)
			require.NoError(t, m.A.Virt.Start(ctx, "vm1")) // power would restore the old header
			runsWith(m, m.A, 3)
			m.Delete("two")
			m.Verify()
		})
	}
}

func TestCommandsRespectAnUnflushedPull(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	losePull(m)
	m.Rejects(api.KindVolumeTemplate, rig.UndoArgs, "is a backing image of vg_san/top")
	m.Rejects(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/top", ToVG: "vg_two"}, stillNeeded)
	m.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"), stillNeeded)
	assert.Equal(t, []string{"vg_san/vm1"}, flatten(m, "vg_san/top").FormerBacking)
	m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
}

func TestFlushedPullIsKept(t *testing.T) {
	suite.Ordinary(t)
	for name, flush := range map[string]func(*rig.DiskModel){
		"by a proper stop": func(m *rig.DiskModel) {
			require.NoError(m.T, m.A.Virt.Destroy(ctx, "vm1"))
			m.A.StartDaemon()
		},
		"by the returning daemon": func(m *rig.DiskModel) {
			m.A.StartDaemon()
			require.NoError(m.T, m.A.Virt.Crash(ctx, "vm1"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := rig.LinkedClone(rig.New(t), false)
			pullUnseen(m)
			flush(m)
			m.SetPower(true)
			runsWith(m, m.A, 1)
			assert.Empty(t, m.LookUp("vg_san/top").TagsWith(model.TagLink))
		})
	}
}

// QEMU's monitor does not report that a flush has failed.
func TestLinkOutlastsAFlushWithoutEffect(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	pullUnseen(m)
	require.NoError(t, m.A.Virt.LoseUnflushed("vm1"))
	m.A.StartDaemon()
	assert.Contains(t, fmt.Sprint(m.A.Engine().Status(ctx).Problems), "even after a flush")
	assert.Contains(t, flattening(m, "vg_san/top").End().Reason, "even after a flush")
	assert.NotEmpty(t, m.LookUp("vg_san/top").TagsWith(model.TagLink))
}

func TestAdministratorGetsARepairedImageAndMayReplaceIt(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	losePull(m)
	_, err := m.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/top"}, "root")
	require.NoError(t, err)
	m.Compare("vm1", m.Want)
	rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-b", "", m.Data("vg_san/top"))
	m.Want = m.Read("vm1")
	m.SetPower(true)
	runsWith(m, m.A, 1)
}

func TestImageThatReplacesAStoppedOverlayGetsNoChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	m.SetPower(true)
	m.SetPower(false)
	rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-b", "", m.Data("vg_san/top"))
	m.Want = m.Read("vm1")
	m.SetPower(true)
	runsWith(m, m.A, 1)
}

func TestPassDuringAStopLeavesNoRunMark(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	engine := m.A.Engine().Engine
	var stopping atomic.Bool
	newScanner := engine.Links.NewScanner
	engine.Links.NewScanner = func() *storage.Scanner { // the stop is about to read the header
		if stopping.Swap(false) {
			engine.Tracker.Sync(ctx, "")
			engine.Reconciler.ReconcileOwner(ctx, cluster.UUID(1))
		}
		return newScanner()
	}
	m.SetPower(true)
	require.NoError(t, engine.Links.FollowLinks(ctx, cluster.UUID(1)))

	stopping.Store(true)
	m.SetPower(false)
	require.False(t, stopping.Load(), "the pass has run")
	assert.Equal(t, make([]byte, 4), m.Content("vg_san/top")[80:84])
}

func TestRunMarkOfAnotherVolumeAddsNoChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	m.SetPower(true)
	m.SetPower(false)
	rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-b", "", m.Data("vg_san/top"))
	require.NoError(t, storage.SetRunMark(ctx, m.Data("vg_san/top"), m.LookUp("vg_san/vm1")))
	m.Want = m.Read("vm1")
	m.SetPower(true)
	runsWith(m, m.A, 1)
}

func TestStopAfterAPullLeavesNoRunMark(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.SetPower(true)
	require.NoError(t, m.A.Virt.StartPull(ctx, "vm1", "vda"))
	require.NoError(t, m.CompletePull(m.A, "vm1", "vda"))
	require.NoError(t, m.A.Engine().FollowLinks(ctx, cluster.UUID(1)))
	require.Empty(t, m.LookUp("vg_san/top").TagsWith(model.TagLink))
	m.SetPower(false)
	assert.Equal(t, make([]byte, 4), m.Content("vg_san/top")[80:84])
}

func TestFlattenOfAnEarlierReleaseIsUndone(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.SetPower(true)
	w := m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs)
	w.Once()
	var plan map[string]json.RawMessage
	require.NoError(t, json.Unmarshal(w.Command.Plan, &plan))
	delete(plan, "recorded")
	var err error
	w.Command.Plan, err = json.Marshal(plan)
	require.NoError(t, err)
	link := m.LookUp("vg_san/top").TagsWith(model.TagLink)[0]
	m.A.StopDaemon()
	m.ChangeLV("--deltag", link, "vg_san/top")
	require.NoError(t, m.CompletePull(m.A, "vm1", "vda"))
	crashUnflushed(m)
	v := w.End()
	require.NotEqual(t, command.Done, v.Outcome, v.Reason)
	m.Verify()
}

func TestStopRightAfterAPullFreesTheChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	m.SetPower(true)
	require.NoError(t, m.A.Virt.StartPull(ctx, "vm1", "vda"))
	require.NoError(t, m.CompletePull(m.A, "vm1", "vda"))
	m.SetPower(false)
	m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
}
