package volume

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// twoSnapshots gives vm1 the snapshots one and two, with overlapping writes in all three layers.
func twoSnapshots(r *rig.Rig, kind string) *rig.DiskModel {
	m := rig.NewDiskModel(r, kind)
	m.Write(1, 0, 3<<16)
	m.Snapshot("one")
	m.Write(2, 1<<16, 3<<16)
	m.Snapshot("two")
	m.Write(3, 2<<16, 3<<16)
	return m
}

func stoppedAndRunning(t *testing.T, name string, test func(t *testing.T, live bool)) {
	for _, live := range []bool{false, true} {
		t.Run(fmt.Sprint(name, " live=", live), func(t *testing.T) {
			t.Parallel()
			test(t, live)
		})
	}
}

func TestMergeAfterResizeAndRevert(t *testing.T) {
	suite.Ordinary(t)
	suite.SkipWithRace(t)
	for kind, live := range map[string]bool{"raw": true, "thin": true, "luks": false} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			m := rig.NewDiskModel(rig.New(t), kind)
			m.ZeroFirst = "vg_san"
			m.Snapshot("one")
			m.Grow()
			m.Write(1, 512, 5<<20)
			m.Write(2, len(m.Want)-3<<20, 3<<20)
			m.Snapshot("two")
			m.Write(3, 0, 4096)
			m.Snapshot("branch")
			m.Revert("two")
			m.Write(4, 2048, 4096)
			m.Jobs["kvm-a"].Gate = func(id string, _ int) {
				if strings.Contains(id, ".z") { // the new extents contain old data
					data := m.Content("vg_san/vm1")
					copy(data[rig.Size:], rig.Pattern())
					assert.NoError(t, os.WriteFile(m.Data("vg_san/vm1"), data, 0o600))
				}
			}
			if live {
				m.SetPower(true)
			}
			m.Delete("one")
			m.Delete("two")
			m.Verify()
			if live {
				m.SetPower(false)
			}
			m.Revert("branch")
			if live {
				m.SetPower(true)
			}
			m.Slow = live
			m.Delete("branch")
			m.VerifyClean()
		})
	}
}

// mergeCrashes kills the daemon while it deletes a middle and then the top snapshot. A sample is one place.
func mergeCrashes(t *testing.T, restart func(m *rig.DiskModel, w *rig.Work)) {
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		first := 1
		if suite.Sampled() {
			first = 50
		}
		for place, more := first, true; more; place++ {
			more = false
			t.Run(fmt.Sprint(place), func(t *testing.T) {
				r := rig.New(t)
				r.MakeMortal()
				m := twoSnapshots(r, "raw")
				if live {
					m.SetPower(true)
				}
				r.Kill.Arm(1+place/2, "", place%2 == 1)
				for _, name := range []string{"one", "two"} {
					if w := m.Deletion(name); killed(w) {
						t.Log("killed at", r.Kill.Hit)
						restart(m, w)
						if all := m.ListedSnapshots(m.A); len(all) > 0 && all[0].Name == name {
							m.Delete(name)
						}
					}
				}
				r.Kill.Arm(0, "", false)
				if m.A.Name == "kvm-b" {
					m.Completes(api.KindSnapshotRepair, rig.RepairArgs) // removes an empty record
				}
				if m.A.Name == "kvm-b" || !live {
					m.SetPower(true)
				}
				require.ErrorContains(t, m.A.Virt.Resume(ctx, "vm1"), "already running")
				m.VerifyClean()
				more = r.Kill.Hit != "" && !suite.Sampled()
			})
		}
	})
}

// killed runs a command until it ends or its daemon dies, and leaves the killer armed.
func killed(w *rig.Work) (killed bool) {
	w.Restart = func() { killed = true }
	for try := 0; !killed; try++ {
		v := w.Tries(1)
		if w.Rig.Kill.IsDead() {
			w.Die()
		} else if v.Outcome == command.Done {
			return false
		}
		require.True(w.Rig.T, killed || v.Outcome != command.NotDone && try < 1000, v.Reason)
		w.Rig.Jobs[w.Host.Name].Wait()
	}
	return true
}

func TestMergeSurvivesDaemonCrash(t *testing.T) {
	suite.Sweep(t)
	mergeCrashes(t, func(m *rig.DiskModel, w *rig.Work) {
		m.A.StartDaemon()
		if v := w.End(); v.Outcome != command.Done {
			assert.Contains(m.T, v.Reason, "interrupted")
		}
	})
}

func TestMergeResumesOnAnotherHost(t *testing.T) {
	suite.Sweep(t)
	mergeCrashes(t, func(m *rig.DiskModel, _ *rig.Work) {
		m.A.PowerCut()
		m.Expire()
		m.A, m.B = m.B, m.A
		if m.Start() == nil { // whatever can start must be current, and its writes must last
			m.Compare("vm1", m.Want)
			m.Write(9, 3<<16, 4096)
			m.SetPower(false)
		}
	})
}

func TestMergeCancelled(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(rig.New(t), "thin")
	m.SetPower(true)
	w := m.MustAsk(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("two"))
	w.Tries(2)
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), "has not finished")
	w.Cancel("by the operator")
	assert.Contains(t, w.End().Reason, "can no longer be reverted")
	m.Write(4, 0, 4096)
	m.Verify()
	m.SetPower(false)
	m.Rejects(api.KindSnapshotRevert, rig.SnapshotOfVM1("two"), "partly deleted")
	m.Revert("one")
	m.Delete("two")
	m.Delete("one")
	m.VerifyClean()
}

func TestMergeContinuesAfterShutdown(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(rig.New(t), "raw")
	m.SetPower(true)
	w := m.MustAsk(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("two"))
	w.Tries(2)
	m.Write(4, 0, 4096)
	m.SetPower(false)
	assert.Equal(t, command.Done, w.End().Outcome)
	m.Verify()
}

func TestMergeInFullVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "thin")
	m.Snapshot("one")
	m.Write(1, 0, rig.Size)
	m.Write(1, rig.Size, rig.Size)
	v, err := m.A.Engine().Lookup(ctx, "vg_two/thin")
	require.NoError(t, err)
	m.AddVolume("vg_two", "filler", v.VGFree)
	assert.Regexp(t, "not enough free space.*snapshot is intact", m.Deletion("one").End().Reason)
	assert.Empty(t, m.ListedSnapshots(m.A)[0].Problem)
	m.Completes(api.KindVolumeDelete, map[string]any{"volume": "vg_two/filler"})
	m.Delete("one")
	m.VerifyClean()
	assert.Len(t, m.Content("vg_two/thin"), 20<<20)
}

func TestMergeRefusals(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(rig.New(t), "raw")
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1(""), "specify the snapshot")
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("three"), "has no snapshot")
	top := m.LayerFiles("vm1")[:1]
	m.AsQEMU(top, "qemu-img", "snapshot", "-c", "internal")
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("two"), "internal snapshots")
	m.Completes(api.KindVolumeCopy, api.CopyArgs{Source: top[0].Volume, Destination: "vg_two/copy"})
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), "backing image of vg_two/copy")
	_, err := m.B.Virt.Define(ctx, cluster.XML("vm2", cluster.UUID(2), cluster.Disk{Path: "/dev/vg_two/copy", Format: "qcow2"}))
	require.NoError(t, err)
	m.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), "guest vm2")
}

func TestMergeBitmaps(t *testing.T) {
	suite.Ordinary(t)
	suite.SkipWithRace(t)
	for kind, kept := range map[string][]string{"raw": nil, "thin": {"virtlvm-new"}} {
		stoppedAndRunning(t, kind, func(t *testing.T, live bool) {
			m := twoSnapshots(rig.New(t), kind)
			layers := m.LayerFiles("vm1")
			for i, l := range layers[:2] {
				m.EditBitmap(l, "virtlvm-new", "--add")
				m.EditBitmap(l, "virtlvm-broken", []string{"--add", "--disable"}[:i+1]...)
			}
			m.EditBitmap(layers[1], "virtlvm-stale", "--add")
			if live {
				m.SetPower(true)
			}
			for _, name := range []string{"one", "two"} {
				m.Delete(name)
				assert.Equal(t, kept, m.BitmapsIn(m.LayerFiles("vm1")[0]))
			}
		})
	}
}

func TestMergeKilledDuringPivot(t *testing.T) {
	suite.Ordinary(t)
	for _, place := range []string{"paused true", "pivot", "pivot and manual resume"} {
		t.Run(place, func(t *testing.T) {
			r := rig.New(t)
			r.MakeMortal()
			m := twoSnapshots(r, "raw")
			m.SetPower(true)
			call, resumed := strings.CutSuffix(place, " and manual resume")
			r.Kill.Arm(0, call, true)
			w := m.Deletion("two")
			require.True(t, killed(w))
			m.A.StartDaemon()
			if resumed {
				m.Write(9, 2<<16, 4096)
				m.SetPower(false)
				require.ErrorContains(t, m.B.Virt.Start(ctx, "vm1"), "is tagged virtlvm.superseded")
			}
			require.Equal(t, command.Done, w.End().Outcome)
			if resumed {
				m.SetPower(true)
			}
			require.ErrorContains(t, m.A.Virt.Resume(ctx, "vm1"), "already running")
			m.Verify()
		})
	}
}

func TestMergeTwoDisksAboveTemplate(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.AddVolume("vg_two", "data", rig.Size)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"}, cluster.Disk{Path: "/dev/vg_two/data"})
	m.RemoveDefinition(m.B)
	m.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"})
	m.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1", Format: "qcow2"})
	m.Snapshot("one")
	m.Write(1, 512, 512)
	m.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"})
	m.SetPower(true)
	m.Delete("one")
	m.Compare("vm1", m.Want)
	assert.Equal(t, [][]string{{"vg_san/top", "vg_san/vm1"}}, m.Declared(m.A))
	assert.True(t, bytes.Equal(rig.Pattern(), m.Content("vg_san/vm1")))
	assert.Empty(t, m.Tags("vg_two/data"))
}

// refusedCommits records the write access that a merge asks for, and refuses its block job.
type refusedCommits struct {
	deps.Virt
	granted *[][]string
}

func (v refusedCommits) Confine(_ context.Context, _, _ string, writable ...string) error {
	*v.granted = append(*v.granted, writable)
	return nil
}

func (refusedCommits) BlockCommit(context.Context, string, string, int) error {
	return api.NewError(api.KindInternal, "Permission denied")
}

func TestRefusedMergeKeepsTheSnapshot(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(rig.New(t), "thin")
	m.Snapshot("three")
	m.SetPower(true)
	var granted [][]string
	m.Adapt = func(_ *cluster.Host, d *deps.Deps) { d.Virt = refusedCommits{d.Virt, &granted} }
	assert.Contains(t, m.MustAsk(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("one")).End().Reason,
		"Permission denied; the snapshot is intact")
	layers := m.LayerFiles("vm1")
	assert.Equal(t, [][]string{{managedlv.Device(layers[3].Volume), managedlv.Device(layers[1].Volume)}, nil}, granted)
	m.SetPower(false)
	m.Revert("one")
	m.Verify()
}
