package move

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// populate creates two linked clones of a template. vm1 runs on kvm-a, is registered, and has two snapshots. vm2 runs on kvm-b.
func populate(s *rig.BackupSim) {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/base", Size: 1 << 20, Thin: true})
	s.Must(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/base"})
	for i, h := range []*cluster.Host{s.A, s.B} {
		name := fmt.Sprint("vm", i+1)
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Backing: "vg_san/base", Thin: true})
		cluster.Define(s.T, h, name, i+1, cluster.Disk{Path: name, Format: "qcow2"})
		require.NoError(s.T, h.Virt.Start(ctx, name))
		s.Write(h.Name, name, "vda", 0, 1)
	}
	s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
	for i, name := range []string{"one", "two"} {
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1(name))
		s.Write("kvm-a", "vm1", "vda", int64(i+1)*rig.ClusterBytes, byte(i+2))
	}
}

// guestReads starts a guest if necessary, and checks its first clusters and that it is linked to the template in a VG.
func guestReads(s *rig.BackupSim, guest, vg string, want ...byte) {
	s.T.Helper()
	started := s.Submit("kvm-b", api.KindGuestStart, api.StartArgs{Guest: guest})
	for host, h := range s.Observe().Hosts {
		for _, dom := range h.Running {
			if layers := dom.Disks[0].Layers; dom.Name == guest {
				assert.Equal(s.T, vg+"/base", layers[len(layers)-1].Volume)
				assert.Contains(s.T, s.Tags(layers[0].Volume), model.TagThin)
				args := []string{"qemu-io", "-r"}
				for i, value := range want {
					args = append(args, "-c", fmt.Sprintf("read -P %d %d 512", value, i*rig.ClusterBytes))
				}
				s.AsQEMU(s.LayersOn(s.Cluster.Hosts[host], guest, "vda"), args...)
				return
			}
		}
	}
	s.T.Fatalf("%s does not run: %s", guest, started.Error)
}

// checkPopulation expects everything in one VG, and reverts to each snapshot.
func checkPopulation(s *rig.BackupSim, vg string) {
	s.T.Helper()
	for name := range s.Volumes() {
		assert.True(s.T, strings.HasPrefix(name, vg+"/") && !strings.HasSuffix(name, model.InterimSuffix), name)
	}
	guestReads(s, "vm2", vg, 1, 0, 0)
	guestReads(s, "vm1", vg, 1, 2, 3)
	for i, name := range []string{"one", "two"} {
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1(name))
		guestReads(s, "vm1", vg, 1, byte(2*i), 0)
	}
}

func TestReplaceVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{true, false} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			populate(s)
			s.AddVolume("vg_san", "unattached", rig.Size)
			s.SetPolicy(api.BackupPolicySetArgs{})
			require.Empty(t, s.BackUp().Error)
			if !running {
				s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
			}
			assert.Contains(t, s.Submit("kvm-b", api.KindVGRemove, api.VGArgs{VG: "vg_san"}).Error, "still has volumes")
			for range 2 {
				assert.NotContains(t, s.Must(api.KindVGEvacuate, rig.EvacuateSAN).Outcome, "warning")
			}
			assert.Contains(t, s.Submit("kvm-b", api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/late", Size: rig.Size}).Error, "--reopen")
			assert.Contains(t, s.Must(api.KindVGRemove, api.VGArgs{VG: "vg_san"}).Outcome, "global lock is in vg_two")
			assert.Contains(t, s.BackUp().Outcome, "created incremental backup")
			assert.Equal(t, "nightly", s.Status()["vm1"].Policy)
			checkPopulation(s, "vg_two")
		})
	}
}

func TestReduceKeepsNames(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		populate(s)
		before := cluster.SortedKeys(s.Volumes())
		s.Must(api.KindVGExtend, rig.ExtendSAN)
		s.Must(api.KindVGReduce, rig.ExtendSAN)
		s.Must(api.KindVolumeCompact, api.CompactArgs{Volume: "vg_san/vm2"})
		assert.Equal(t, before, cluster.SortedKeys(s.Volumes()))
		checkPopulation(s, "vg_san")
	})
}

func TestPVMoveEndsIfAnotherCommandHasRemovedTheLUN(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindVGExtend, rig.ExtendSAN)
		args, err := json.Marshal(api.PVMoveArgs{Volume: "vg_san/vm1", PV: s.LUN(rig.SpareLUN).PV.UUID})
		require.NoError(t, err)
		s.Must(api.KindVGReduce, rig.ExtendSAN)

		verdict, err := s.Kind(s.A, api.KindVolumePVMove).Investigate(ctx, command.Command{Args: args})

		require.NoError(t, err)
		assert.Equal(t, command.Done, verdict.Outcome)
	})
}

func TestReduceKeepsWhatAMoveHasLeft(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		require.Contains(t, s.Tags("vg_san/vm1"), model.TagSuperseded)
		original, err := s.Cluster.SAN.Volume("vg_san", "vm1")
		require.NoError(t, err)
		content := s.Content("vg_san/vm1")
		s.Must(api.KindVGExtend, rig.ExtendSAN)
		s.Array.Edit(rig.SpareLUN, func(l *rig.ArrayLUN) { l.Residents = []string{original.LVUUID} })

		s.Must(api.KindVGReduce, rig.ExtendSAN)

		assert.Empty(t, s.LUN(rig.SpareLUN).PV.VG)
		assert.Contains(t, s.Tags("vg_san/vm1"), model.TagSuperseded)
		assert.Equal(t, content, s.Content("vg_san/vm1"))
		assert.True(t, s.Exists("vg_two/vm1"))
	})
}

func TestGuestMoveTakesItsImagesAlong(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		populate(s)
		assert.Contains(t, s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}).Outcome, "the record is in vg_two")
		guestReads(s, "vm1", "vg_san", 1, 2, 3)
		s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm2", ToVG: "vg_two", Backing: true})
		guestReads(s, "vm2", "vg_two", 1, 0, 0)
		s.Must(api.KindVGEvacuate, rig.EvacuateSAN)
		checkPopulation(s, "vg_two")
	})
}

func TestEvacuationNamesWhatStays(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		populate(s)
		require.NoError(t, s.Cluster.SAN.ResizeVG("vg_two", 260<<20-rig.LUNSize))
		assert.Contains(t, s.Submit("kvm-a", api.KindVGEvacuate, rig.EvacuateSAN).Error, "not enough free space in volume group vg_two")
		require.NoError(t, s.Cluster.SAN.ResizeVG("vg_two", rig.LUNSize))

		require.NoError(t, s.B.Virt.ManagedSave(ctx, "vm2"))
		assert.Regexp(t, "vg_san/vm2 .*managed-save", s.Submit("kvm-a", api.KindVGEvacuate, rig.EvacuateSAN).Error)
		guestReads(s, "vm1", "vg_two", 1, 2, 3)
		guestReads(s, "vm2", "vg_san", 1, 0, 0)
		require.Empty(t, s.Submit("kvm-b", api.KindGuestMigrate, rig.MigrateArgs).Error)
		require.Empty(t, s.Submit("kvm-b", api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm2", Dir: s.Dir}).Error)
		s.Must(api.KindVGEvacuate, rig.EvacuateSAN)
		checkPopulation(s, "vg_two")
	})
}

var relocationStride = flag.Int("relocation.stride", 13, "distance between the crash points of TestRelocationCrashes")

// The daemon or the host dies while vm1 moves. Whatever the guest then writes on the other host must survive.
func TestRelocationCrashes(t *testing.T) {
	suite.Sweep(t)
	stride := *relocationStride
	if suite.Sampled() {
		stride *= 3
	}
	for _, fault := range []string{"daemon", "host", "host, stopped guest"} {
		for at, hit := stride, true; hit; at += stride {
			hit = false
			t.Run(fmt.Sprint(fault, " at ", at), func(t *testing.T) {
				rig.WithBackupSim(t, func(_ *testing.T, s *rig.BackupSim) {
					populate(s)
					if fault == "host, stopped guest" {
						s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
					}
					written := crashRelocation(s, at, fault != "daemon")
					if hit = s.Kill.Hit != ""; hit {
						s.Must(api.KindVGEvacuate, rig.EvacuateSAN)
						guestReads(s, "vm1", "vg_two", 1, 2, 3, written)
						checkPopulation(s, "vg_two")
					}
				})
			})
		}
	}
}

// crashRelocation returns the value of vm1's fourth cluster.
func crashRelocation(s *rig.BackupSim, at int, powerCut bool) (written byte) {
	top := path.Base(s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume)
	s.StopLoops[s.A]()
	s.Kill = &rig.Killer{}
	s.MakeMortal()
	w := s.MustAsk(s.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Backing: true})
	if powerCut {
		w.Restart = func() {
			s.Jobs["kvm-a"].Wait()
			s.Fail("kvm-a")
			if err := s.B.Virt.Start(ctx, "vm1"); err == nil {
				written = 4
				s.Write("kvm-b", "vm1", "vda", 3*rig.ClusterBytes, written)
			} else {
				s.T.Log("refused:", err)
			}
			s.A.PowerOn()
			s.A.StartDaemon()
			time.Sleep(20 * time.Second)
		}
	}
	w.Tick = func(command.Status) { time.Sleep(time.Second) }
	s.Kill.Arm(at, "", true)
	var v command.Verdict
	for n := 0; n < 20 && (v.Outcome != command.Done && v.Outcome != command.NotDone); n++ {
		if v = w.Tries(1); s.Kill.IsDead() {
			v = command.Verdict{}
			w.Die()
		}
	}
	s.Kill.Arm(0, "", false)
	s.T.Logf("killed after %s: %s: %s", s.Kill.Hit, v.Outcome, v.Reason)
	s.A.StopDaemon()
	s.Launch(s.A)
	if v.Outcome == command.NotYet || strings.Contains(v.Reason, "check both") { // the manual's remedy for a failure at the pivot
		require.True(s.T, powerCut)
		require.Regexp(s.T, "virtlvm.(pivot|superseded)", s.Kill.Hit)
		require.NoError(s.T, s.A.Engine().ReleaseHolds(ctx, w.Command.Key))
		require.NoError(s.T, s.Run("kvm-a", "", "lvchange", "--deltag", model.TagSuperseded, "vg_san/"+top))
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/" + top})
	}
	return written
}

func TestEvacuationSparesAnUndeclaredChain(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for name, backing := range map[string]string{"base": "", "mid": "/dev/vg_san/base", "top": "/dev/vg_san/mid"} {
			s.AddVolume("vg_san", name, rig.Size)
			image := s.Data("vg_san/" + name)
			if rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", image, "1M"); backing != "" {
				rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-F", "qcow2", "-b", backing, image)
			}
			require.NoError(t, os.Truncate(image, rig.Size))
		}
		// Former data behind the image. The base is copied as a qcow2 backing image, and later verified as a raw volume.
		rig.QEMUTool(t, "qemu-io", "-f", "raw", "-c", fmt.Sprintf("write -P 9 %d 512", rig.Size-512), s.Data("vg_san/base"))
		assert.Contains(t, s.Submit("kvm-a", api.KindVGEvacuate, rig.EvacuateSAN).Error, "vg_san/base (vg_san/mid has no known format")
		require.NoError(t, s.Run("kvm-a", "", "lvchange", "--addtag", model.TagFormat+"qcow2", "vg_san/mid", "vg_two/top"))
		s.Must(api.KindVGEvacuate, rig.EvacuateSAN)
		chain, err := s.Observe().Chain(admin.Disk{Layers: []admin.Layer{{Volume: "vg_two/top", Format: "qcow2"}}})
		require.NoError(t, err)
		assert.Equal(t, "vg_two/base", chain[2].Volume)
	})
}

func TestCancelledMovesCanBeRepeated(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		cancelAndRepeat := func(kind string, args any) {
			doc, err := json.Marshal(args)
			require.NoError(t, err)
			m := s.A.Node().Commands()
			c, err := m.Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
			require.NoError(t, err)
			time.Sleep(time.Millisecond) // a step is waiting for its job
			_, err = m.Cancel(ctx, c.ID, api.CancelRequest{}, "operator uid 0")
			require.NoError(t, err)
			m.AwaitEnd(ctx, c.ID)
			c, err = m.View(ctx, c.ID, false)
			require.NoError(t, err)
			assert.Regexp(t, "cancelled.*repeat the command", c.Error)
			assert.NotEqual(t, "u--", s.LUN(rig.SpareLUN).PV.Attr, "the LUN stays closed")
			s.Must(kind, args)
		}
		populate(s)
		s.Must(api.KindVGExtend, rig.ExtendSAN)
		cancelAndRepeat(api.KindVGReduce, rig.ExtendSAN)
		cancelAndRepeat(api.KindVGEvacuate, rig.EvacuateSAN)
		checkPopulation(s, "vg_two")
	})
}

// No record would list the copy of such a layer, so nothing would remove it, nor the copies of the layers below it.
func TestEvacuationDoesNotCopyAnUnusedLayer(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		populate(s)
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		unused := s.Declared(s.A)[0][0]
		s.B.Isolate()
		reverted := s.Submit("kvm-a", api.KindSnapshotRevert, rig.SnapshotOfVM1("two"))
		require.Contains(t, reverted.Outcome, "the unused layer "+unused+" remains", reverted.Error)
		s.Cluster.Cut.Set(nil)

		const remedy = "'virtlvm snapshot repair vm1'"
		assert.Contains(t, s.Submit("kvm-a", api.KindVolumeDelete, api.DeleteArgs{Volume: unused}).Error, remedy)
		args, err := json.Marshal(rig.EvacuateSAN)
		require.NoError(t, err)
		plan, _, err := command.Prepare(command.WithRoot(ctx, true), s.Kind(s.A, api.KindVGEvacuate), args)
		require.NoError(t, err)
		for _, volume := range []string{unused, "vg_san/vm1", s.Declared(s.A)[0][0]} {
			row := plan.Volumes[slices.IndexFunc(plan.Volumes, func(row api.PlannedVolume) bool { return row.Volume == volume })]
			assert.Equal(t, api.TierStays, row.Tier, volume)
			assert.Contains(t, row.Reason, remedy)
		}
		assert.Regexp(t, unused+" is an unused layer [^)]*"+remedy, s.Submit("kvm-a", api.KindVGEvacuate, rig.EvacuateSAN).Error)
		for name := range s.Volumes() {
			assert.NotContains(t, name, "vg_two/vm1")
		}

		s.Must(api.KindSnapshotRepair, rig.RepairArgs)
		s.Must(api.KindVGEvacuate, rig.EvacuateSAN)
		assert.NotContains(t, s.Volumes(), "vg_two/"+path.Base(unused))
	})
}
