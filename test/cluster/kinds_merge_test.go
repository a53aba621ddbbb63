package cluster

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
	"virtlvm/test/cluster/suite"
)

// twoSnapshots gives vm1 the snapshots one and two, with overlapping writes in all three layers.
func twoSnapshots(r *rig, kind string) *diskModel {
	m := newDiskModel(r, kind)
	m.write(1, 0, 3<<16)
	m.snapshot("one")
	m.write(2, 1<<16, 3<<16)
	m.snapshot("two")
	m.write(3, 2<<16, 3<<16)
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
	suite.Shortened(t)
	suite.SkipWithRace(t)
	for kind, live := range map[string]bool{"raw": true, "thin": true, "luks": false} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			m := newDiskModel(newRig(t), kind)
			m.zeroFirst = "vg_san"
			m.snapshot("one")
			m.grow()
			m.write(1, 512, 5<<20)
			m.write(2, len(m.want)-3<<20, 3<<20)
			m.snapshot("two")
			m.write(3, 0, 4096)
			m.snapshot("branch")
			m.revert("two")
			m.write(4, 2048, 4096)
			m.jobs["kvm-a"].Gate = func(id string, _ int) {
				if strings.Contains(id, ".z") { // the new extents contain old data
					data := m.content("vg_san/vm1")
					copy(data[rigSize:], pattern())
					assert.NoError(t, os.WriteFile(m.data("vg_san/vm1"), data, 0o600))
				}
			}
			if live {
				m.power(true)
			}
			m.delete("one")
			m.delete("two")
			m.verify()
			if live {
				m.power(false)
			}
			m.revert("branch")
			if live {
				m.power(true)
			}
			m.slow = live
			m.delete("branch")
			m.verifyClean()
		})
	}
}

// mergeCrashes kills the daemon while it deletes a middle and then the top snapshot. A sample is one place.
func mergeCrashes(t *testing.T, restart func(m *diskModel, w *work)) {
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		first := 1
		if suite.Sampled(t) {
			first = 50
		}
		for place, more := first, true; more; place++ {
			more = false
			t.Run(fmt.Sprint(place), func(t *testing.T) {
				r := newRig(t)
				r.mortal()
				m := twoSnapshots(r, "raw")
				if live {
					m.power(true)
				}
				r.kill.arm(1+place/2, "", place%2 == 1)
				for _, name := range []string{"one", "two"} {
					if w := m.deletion(name); w.killed() {
						t.Log("killed at", r.kill.hit)
						restart(m, w)
						if all := m.listed(m.a); len(all) > 0 && all[0].Name == name {
							m.delete(name)
						}
					}
				}
				r.kill.arm(0, "", false)
				if m.a.Name == "kvm-b" {
					m.completes(api.KindSnapshotRepair, repairArgs) // removes an empty record
				}
				if m.a.Name == "kvm-b" || !live {
					m.power(true)
				}
				require.ErrorContains(t, m.a.Virt.Resume(ctx, "vm1"), "already running")
				m.verifyClean()
				more = r.kill.hit != "" && !suite.Sampled(t)
			})
		}
	})
}

// killed runs a command until it ends or its daemon dies, and leaves the killer armed.
func (w *work) killed() (killed bool) {
	w.restart = func() { killed = true }
	for try := 0; !killed; try++ {
		v := w.tries(1)
		if w.r.kill.isDead() {
			w.die()
		} else if v.Outcome == command.Done {
			return false
		}
		require.True(w.r.t, killed || v.Outcome != command.NotDone && try < 1000, v.Reason)
		w.r.jobs[w.h.Name].Wait()
	}
	return true
}

func TestMergeSurvivesDaemonCrash(t *testing.T) {
	suite.Sweep(t)
	mergeCrashes(t, func(m *diskModel, w *work) {
		m.a.StartDaemon()
		if v := w.end(); v.Outcome != command.Done {
			assert.Contains(m.t, v.Reason, "interrupted")
		}
	})
}

func TestMergeResumesOnAnotherHost(t *testing.T) {
	suite.Sweep(t)
	mergeCrashes(t, func(m *diskModel, _ *work) {
		m.a.PowerCut()
		m.expire()
		m.a, m.b = m.b, m.a
		if m.start() == nil { // whatever can start must be current, and its writes must last
			m.compare("vm1", m.want)
			m.write(9, 3<<16, 4096)
			m.power(false)
		}
	})
}

func TestMergeCancelled(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(newRig(t), "thin")
	m.power(true)
	w := m.mustAsk(m.a, api.KindSnapshotDelete, ofVM1("two"))
	w.tries(2)
	m.rejects(api.KindSnapshotDelete, ofVM1("one"), "has not finished")
	w.cancel("by the operator")
	assert.Contains(t, w.end().Reason, "can no longer be reverted")
	m.write(4, 0, 4096)
	m.verify()
	m.power(false)
	m.rejects(api.KindSnapshotRevert, ofVM1("two"), "partly deleted")
	m.revert("one")
	m.delete("two")
	m.delete("one")
	m.verifyClean()
}

func TestMergeContinuesAfterShutdown(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(newRig(t), "raw")
	m.power(true)
	w := m.mustAsk(m.a, api.KindSnapshotDelete, ofVM1("two"))
	w.tries(2)
	m.write(4, 0, 4096)
	m.power(false)
	assert.Equal(t, command.Done, w.end().Outcome)
	m.verify()
}

func TestMergeInFullVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "thin")
	m.snapshot("one")
	m.write(1, 0, rigSize)
	m.write(1, rigSize, rigSize)
	v, err := m.a.Engine().Lookup(ctx, "vg_two/thin")
	require.NoError(t, err)
	m.volume("vg_two", "filler", v.VGFree)
	assert.Regexp(t, "not enough free space.*snapshot is intact", m.deletion("one").end().Reason)
	assert.Empty(t, m.listed(m.a)[0].Problem)
	m.completes(api.KindVolumeDelete, map[string]any{"volume": "vg_two/filler"})
	m.delete("one")
	m.verifyClean()
	assert.Len(t, m.content("vg_two/thin"), 20<<20)
}

func TestMergeRefusals(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(newRig(t), "raw")
	m.rejects(api.KindSnapshotDelete, ofVM1(""), "specify the snapshot")
	m.rejects(api.KindSnapshotDelete, ofVM1("three"), "has no snapshot")
	top := m.layerFiles("vm1")[:1]
	m.asQEMU(top, "qemu-img", "snapshot", "-c", "internal")
	m.rejects(api.KindSnapshotDelete, ofVM1("two"), "internal snapshots")
	m.completes(api.KindVolumeCopy, api.CopyArgs{Source: top[0].Volume, Destination: "vg_two/copy"})
	m.rejects(api.KindSnapshotDelete, ofVM1("one"), "backing image of vg_two/copy")
	_, err := m.b.Virt.Define(ctx, XML("vm2", UUID(2), Disk{Path: "/dev/vg_two/copy", Format: "qcow2"}))
	require.NoError(t, err)
	m.rejects(api.KindSnapshotDelete, ofVM1("one"), "guest vm2")
}

func TestMergeBitmaps(t *testing.T) {
	suite.Shortened(t)
	suite.SkipWithRace(t)
	for kind, kept := range map[string][]string{"raw": nil, "thin": {"virtlvm-new"}} {
		stoppedAndRunning(t, kind, func(t *testing.T, live bool) {
			m := twoSnapshots(newRig(t), kind)
			layers := m.layerFiles("vm1")
			for i, l := range layers[:2] {
				m.editBitmap(l, "virtlvm-new", "--add")
				m.editBitmap(l, "virtlvm-broken", []string{"--add", "--disable"}[:i+1]...)
			}
			m.editBitmap(layers[1], "virtlvm-stale", "--add")
			if live {
				m.power(true)
			}
			for _, name := range []string{"one", "two"} {
				m.delete(name)
				assert.Equal(t, kept, m.bitmapsIn(m.layerFiles("vm1")[0]))
			}
		})
	}
}

func TestMergeKilledDuringPivot(t *testing.T) {
	suite.Ordinary(t)
	for _, place := range []string{"paused true", "pivot", "pivot and manual resume"} {
		t.Run(place, func(t *testing.T) {
			r := newRig(t)
			r.mortal()
			m := twoSnapshots(r, "raw")
			m.power(true)
			call, resumed := strings.CutSuffix(place, " and manual resume")
			r.kill.arm(0, call, true)
			w := m.deletion("two")
			require.True(t, w.killed())
			m.a.StartDaemon()
			if resumed {
				m.write(9, 2<<16, 4096)
				m.power(false)
				require.Error(t, m.b.Virt.Start(ctx, "vm1"))
			}
			require.Equal(t, command.Done, w.end().Outcome)
			if resumed {
				m.power(true)
			}
			require.ErrorContains(t, m.a.Virt.Resume(ctx, "vm1"), "already running")
			m.verify()
		})
	}
}

func TestMergeTwoDisksAboveTemplate(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.volume("vg_two", "data", rigSize)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"}, Disk{Path: "/dev/vg_two/data"})
	m.undefine(m.b)
	m.completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"})
	m.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1", Format: "qcow2"})
	m.snapshot("one")
	m.write(1, 512, 512)
	m.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"})
	m.power(true)
	m.delete("one")
	m.compare("vm1", m.want)
	assert.Equal(t, [][]string{{"vg_san/top", "vg_san/vm1"}}, m.declared(m.a))
	assert.True(t, bytes.Equal(pattern(), m.content("vg_san/vm1")))
	assert.Empty(t, m.tags("vg_two/data"))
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
	m := twoSnapshots(newRig(t), "thin")
	m.snapshot("three")
	m.power(true)
	var granted [][]string
	m.adapt = func(_ *Host, d *deps.Deps) { d.Virt = refusedCommits{d.Virt, &granted} }
	assert.Contains(t, m.mustAsk(m.a, api.KindSnapshotDelete, ofVM1("one")).end().Reason, "Permission denied; the snapshot is intact")
	layers := m.layerFiles("vm1")
	assert.Equal(t, [][]string{{deps.Device(layers[3].Volume), deps.Device(layers[1].Volume)}, nil}, granted)
	m.power(false)
	m.revert("one")
	m.verify()
}
