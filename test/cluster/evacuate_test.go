package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

// populate creates two linked clones of a template. vm1 runs on kvm-a, is registered, and has two snapshots. vm2 runs on kvm-b.
func (s *backupSim) populate() {
	s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/base", Size: 1 << 20, Thin: true})
	s.must(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/base"})
	for i, h := range []*Host{s.a, s.b} {
		name := fmt.Sprint("vm", i+1)
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Backing: "vg_san/base", Thin: true})
		define(s.t, h, name, i+1, Disk{Path: name, Format: "qcow2"})
		require.NoError(s.t, h.Virt.Start(ctx, name))
		s.Write(h.Name, name, "vda", 0, 1)
	}
	s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
	for i, name := range []string{"one", "two"} {
		s.must(api.KindSnapshotCreate, ofVM1(name))
		s.Write("kvm-a", "vm1", "vda", int64(i+1)*clusterBytes, byte(i+2))
	}
}

// reads starts a guest if necessary, and checks its first clusters and that it is linked to the template in a VG.
func (s *backupSim) reads(guest, vg string, want ...byte) {
	s.t.Helper()
	started := s.Submit("kvm-b", api.KindGuestStart, api.StartArgs{Guest: guest})
	for host, h := range s.Observe().Hosts {
		for _, dom := range h.Running {
			if layers := dom.Disks[0].Layers; dom.Name == guest {
				assert.Equal(s.t, vg+"/base", layers[len(layers)-1].Volume)
				assert.Contains(s.t, s.tags(layers[0].Volume), model.TagThin)
				args := []string{"qemu-io", "-r"}
				for i, value := range want {
					args = append(args, "-c", fmt.Sprintf("read -P %d %d 512", value, i*clusterBytes))
				}
				s.asQEMU(s.layersOn(s.c.Hosts[host], guest, "vda"), args...)
				return
			}
		}
	}
	s.t.Fatalf("%s does not run: %s", guest, started.Error)
}

// checkPopulation expects everything in one VG, and reverts to each snapshot.
func (s *backupSim) checkPopulation(vg string) {
	s.t.Helper()
	for name := range s.volumes() {
		assert.True(s.t, strings.HasPrefix(name, vg+"/") && !strings.HasSuffix(name, model.InterimSuffix), name)
	}
	s.reads("vm2", vg, 1, 0, 0)
	s.reads("vm1", vg, 1, 2, 3)
	for i, name := range []string{"one", "two"} {
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.must(api.KindSnapshotRevert, ofVM1(name))
		s.reads("vm1", vg, 1, byte(2*i), 0)
	}
}

func TestReplaceVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{true, false} {
		withBackupSim(t, func(t *testing.T, s *backupSim) {
			s.populate()
			s.volume("vg_san", "unattached", rigSize)
			s.setPolicy(api.BackupPolicySetArgs{})
			require.Empty(t, s.backUp().Error)
			if !running {
				s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
			}
			assert.Contains(t, s.Submit("kvm-b", api.KindVGRemove, api.VGArgs{VG: "vg_san"}).Error, "still has volumes")
			for range 2 {
				assert.NotContains(t, s.must(api.KindVGEvacuate, evacuateSAN).Outcome, "warning")
			}
			assert.Contains(t, s.Submit("kvm-b", api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/late", Size: rigSize}).Error, "--reopen")
			assert.Contains(t, s.must(api.KindVGRemove, api.VGArgs{VG: "vg_san"}).Outcome, "global lock is in vg_two")
			assert.Contains(t, s.backUp().Outcome, "created incremental backup")
			assert.Equal(t, "nightly", s.status()["vm1"].Policy)
			s.checkPopulation("vg_two")
		})
	}
}

func TestReduceKeepsNames(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.populate()
		before := sortedKeys(s.volumes())
		s.must(api.KindVGExtend, extendSAN)
		s.must(api.KindVGReduce, extendSAN)
		s.must(api.KindVolumeCompact, api.CompactArgs{Volume: "vg_san/vm2"})
		assert.Equal(t, before, sortedKeys(s.volumes()))
		s.checkPopulation("vg_san")
	})
}

func TestReduceKeepsWhatAMoveHasLeft(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		require.Contains(t, s.tags("vg_san/vm1"), model.TagSuperseded)
		original, err := s.c.SAN.Volume("vg_san", "vm1")
		require.NoError(t, err)
		content := s.content("vg_san/vm1")
		s.must(api.KindVGExtend, extendSAN)
		s.array.edit(spareLUN, func(l *arrayLUN) { l.residents = []string{original.LVUUID} })

		s.must(api.KindVGReduce, extendSAN)

		assert.Empty(t, s.lun(spareLUN).pv.VG)
		assert.Contains(t, s.tags("vg_san/vm1"), model.TagSuperseded)
		assert.Equal(t, content, s.content("vg_san/vm1"))
		assert.True(t, s.exists("vg_two/vm1"))
	})
}

func TestGuestMoveTakesItsImagesAlong(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.populate()
		assert.Contains(t, s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}).Outcome, "the record is in vg_two")
		s.reads("vm1", "vg_san", 1, 2, 3)
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm2", ToVG: "vg_two", Backing: true})
		s.reads("vm2", "vg_two", 1, 0, 0)
		s.must(api.KindVGEvacuate, evacuateSAN)
		s.checkPopulation("vg_two")
	})
}

func TestEvacuationNamesWhatStays(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.populate()
		require.NoError(t, s.c.SAN.ResizeVG("vg_two", 260<<20-lunSize))
		assert.Contains(t, s.Submit("kvm-a", api.KindVGEvacuate, evacuateSAN).Error, "not enough free space in volume group vg_two")
		require.NoError(t, s.c.SAN.ResizeVG("vg_two", lunSize))

		require.NoError(t, s.b.Virt.ManagedSave(ctx, "vm2"))
		assert.Regexp(t, "vg_san/vm2 .*managed-save", s.Submit("kvm-a", api.KindVGEvacuate, evacuateSAN).Error)
		s.reads("vm1", "vg_two", 1, 2, 3)
		s.reads("vm2", "vg_san", 1, 0, 0)
		require.Empty(t, s.Submit("kvm-b", api.KindGuestMigrate, migrateArgs).Error)
		require.Empty(t, s.Submit("kvm-b", api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm2", Dir: s.dir}).Error)
		s.must(api.KindVGEvacuate, evacuateSAN)
		s.checkPopulation("vg_two")
	})
}

var relocationStride = flag.Int("relocation.stride", 13, "distance between the crash points of TestRelocationCrashes")

// The daemon or the host dies while vm1 moves. Whatever the guest then writes on the other host must survive.
func TestRelocationCrashes(t *testing.T) {
	suite.Sweep(t)
	stride := *relocationStride
	if suite.Sampled(t) {
		stride *= 3
	}
	for _, fault := range []string{"daemon", "host", "host, stopped guest"} {
		for at, hit := stride, true; hit; at += stride {
			hit = false
			t.Run(fmt.Sprint(fault, " at ", at), func(t *testing.T) {
				withBackupSim(t, func(_ *testing.T, s *backupSim) {
					s.populate()
					if fault == "host, stopped guest" {
						s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
					}
					written := s.crashRelocation(at, fault != "daemon")
					if hit = s.kill.hit != ""; hit {
						s.must(api.KindVGEvacuate, evacuateSAN)
						s.reads("vm1", "vg_two", 1, 2, 3, written)
						s.checkPopulation("vg_two")
					}
				})
			})
		}
	}
}

// crashRelocation returns the value of vm1's fourth cluster.
func (s *backupSim) crashRelocation(at int, powerCut bool) (written byte) {
	top := path.Base(s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume)
	s.stop[s.a]()
	s.kill = &killer{}
	s.mortal()
	w := s.mustAsk(s.a, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Backing: true})
	if powerCut {
		w.restart = func() {
			s.jobs["kvm-a"].Wait()
			s.Fail("kvm-a")
			if err := s.b.Virt.Start(ctx, "vm1"); err == nil {
				written = 4
				s.Write("kvm-b", "vm1", "vda", 3*clusterBytes, written)
			} else {
				s.t.Log("refused:", err)
			}
			s.a.PowerOn()
			s.a.StartDaemon()
			time.Sleep(20 * time.Second)
		}
	}
	w.tick = func(command.Status) { time.Sleep(time.Second) }
	s.kill.arm(at, "", true)
	var v command.Verdict
	for n := 0; n < 20 && (v.Outcome != done && v.Outcome != notDone); n++ {
		if v = w.tries(1); s.kill.isDead() {
			v = command.Verdict{}
			w.die()
		}
	}
	s.kill.arm(0, "", false)
	s.t.Logf("killed after %s: %s: %s", s.kill.hit, v.Outcome, v.Reason)
	s.a.StopDaemon()
	s.launch(s.a)
	if v.Outcome == notYet || strings.Contains(v.Reason, "check both") { // the manual's remedy for a failure at the pivot
		require.True(s.t, powerCut)
		require.Regexp(s.t, "virtlvm.(pivot|superseded)", s.kill.hit)
		require.NoError(s.t, s.a.Engine().ReleaseHolds(ctx, w.c.Key))
		require.NoError(s.t, s.Run("kvm-a", "", "lvchange", "--deltag", model.TagSuperseded, "vg_san/"+top))
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/" + top})
	}
	return written
}

func TestEvacuationSparesAnUndeclaredChain(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		for name, backing := range map[string]string{"base": "", "mid": "/dev/vg_san/base", "top": "/dev/vg_san/mid"} {
			s.volume("vg_san", name, rigSize)
			image := s.data("vg_san/" + name)
			if qemuTool(t, "qemu-img", "create", "-f", "qcow2", image, "1M"); backing != "" {
				qemuTool(t, "qemu-img", "rebase", "-u", "-F", "qcow2", "-b", backing, image)
			}
			require.NoError(t, os.Truncate(image, rigSize))
		}
		// Former data behind the image. The base is copied as a qcow2 backing image, and later verified as a raw volume.
		qemuTool(t, "qemu-io", "-f", "raw", "-c", fmt.Sprintf("write -P 9 %d 512", rigSize-512), s.data("vg_san/base"))
		assert.Contains(t, s.Submit("kvm-a", api.KindVGEvacuate, evacuateSAN).Error, "vg_san/base (vg_san/mid has no known format")
		require.NoError(t, s.Run("kvm-a", "", "lvchange", "--addtag", model.TagFormat+"qcow2", "vg_san/mid", "vg_two/top"))
		s.must(api.KindVGEvacuate, evacuateSAN)
		chain, err := s.Observe().Chain(admin.Disk{Layers: []admin.Layer{{Volume: "vg_two/top", Format: "qcow2"}}})
		require.NoError(t, err)
		assert.Equal(t, "vg_two/base", chain[2].Volume)
	})
}

func TestCancelledMovesCanBeRepeated(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		cancelAndRepeat := func(kind string, args any) {
			doc, err := json.Marshal(args)
			require.NoError(t, err)
			m := s.a.Node().Commands()
			c, err := m.Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
			require.NoError(t, err)
			time.Sleep(time.Millisecond) // a step is waiting for its job
			_, err = m.Cancel(ctx, c.ID, api.CancelRequest{}, "operator uid 0")
			require.NoError(t, err)
			m.AwaitEnd(ctx, c.ID)
			c, err = m.View(ctx, c.ID, false)
			require.NoError(t, err)
			assert.Regexp(t, "cancelled.*repeat the command", c.Error)
			assert.NotEqual(t, "u--", s.lun(spareLUN).pv.Attr, "the LUN stays closed")
			s.must(kind, args)
		}
		s.populate()
		s.must(api.KindVGExtend, extendSAN)
		cancelAndRepeat(api.KindVGReduce, extendSAN)
		cancelAndRepeat(api.KindVGEvacuate, evacuateSAN)
		s.checkPopulation("vg_two")
	})
}
