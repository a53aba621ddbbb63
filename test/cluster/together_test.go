package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

func (s *backupSim) newGuestNamed(host, name, vg string) admin.Request {
	image := s.dir + "/empty.qcow2"
	qemuTool(s.t, "qemu-img", "create", "-q", "-f", "qcow2", image, "4M")
	return admin.Request{Host: host, Kind: api.KindGuestCreate, Args: api.GuestCreateArgs{Name: name, Image: image, VG: vg, Memory: 48 << 20, Networks: []string{"none"}}}
}

func TestSimultaneousCommandsKeepNamesUnique(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		for seed := range uint64(3) {
			name, old := fmt.Sprint("web", seed), fmt.Sprint("vm", seed+1)
			s.addGuest(int(seed) + 1)
			requests := []admin.Request{s.newGuestNamed("kvm-a", name, "vg_san"), s.newGuestNamed("kvm-b", name, "vg_two")}
			if seed == 2 {
				requests[0] = admin.Request{Host: "kvm-a", Kind: api.KindGuestRename, Args: api.GuestRenameArgs{Guest: old, Name: name}}
			}
			ended := s.Disturb(requests, admin.Disturbance{Seed: seed}).Commands
			assert.NotEqual(t, ended[0].Error == "", ended[1].Error == "", "%s; %s", ended[0].Error, ended[1].Error)
			assert.Contains(t, ended[0].Error+ended[1].Error, "another guest named "+name)
		}
		assert.NotContains(t, s.volumeNames(), record.VolumeName("vg_san", model.ClusterRecord))
	})
}

func TestUnrelatedGuestsLiveSideBySide(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		const guests = 6
		for round := range 4 + guests/2 - 1 { // two more guests begin in each round
			var requests []admin.Request
			for n := range guests {
				host, name := []string{"kvm-a", "kvm-b"}[n%2], fmt.Sprint("g", n)
				life := []admin.Request{
					s.newGuestNamed(host, name, "vg_san"),
					{Host: host, Kind: api.KindSnapshotCreate, Args: api.SnapshotCreateArgs{Guest: name, Name: "one"}},
					{Host: host, Kind: api.KindSnapshotDelete, Args: api.GuestSnapshotArgs{Guest: name, Name: "one"}},
					{Host: host, Kind: api.KindGuestDelete, Args: api.GuestDeleteArgs{Guest: name}},
				}
				if step := round - n/2; step >= 0 && step < len(life) {
					requests = append(requests, life[step])
				}
			}
			for _, c := range s.Disturb(requests, admin.Disturbance{Seed: uint64(round)}).Commands {
				require.NotEmpty(t, c.Outcome, c.Error)
			}
		}
		assert.Empty(t, s.volumeNames())
	})
}

// The record of one guest vanishes between the listing and the reading by the deletion of another.
func TestVanishedRecordIsNoError(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	v, err := r.b.Engine().Lookup(ctx, record.VolumeName("vg_san", UUID(1)))
	require.NoError(t, err)
	r.succeedsOn(r.a, api.KindGuestUnregister, vm1Args)
	_, err = r.deps(r.b.Daemon(), r.kill).Records().ReadChanged(ctx, v, nil, 0)
	assert.ErrorIs(t, err, record.ErrNone)
}

func TestAttachBetweenTheCheckAndTheRemoval(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.volume("vg_two", "data", rigSize)
		var attach api.Command
		s.c.At.Set(func(_ context.Context, _ *Daemon, p Point) {
			if p.Kind == "change" && strings.HasPrefix(p.What, "lvremove") {
				s.c.At.Set(nil)
				attach = s.Submit("kvm-a", api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"})
			}
		})
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/data"}).Error, "vm1")
		assert.NotEmpty(t, attach.Outcome, attach.Error)
		assert.True(t, s.exists("vg_two/data"))
	})
}

func TestRenameFreesTheName(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		create := s.newGuestNamed("kvm-a", "web", "vg_san")
		s.must(create.Kind, create.Args)
		s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "web", Dir: s.dir})
		for n, r := range []admin.Request{
			s.newGuestNamed("kvm-a", "web", "vg_two"),
			{Kind: api.KindGuestClone, Args: api.CloneArgs{Guest: "old0", Name: "web"}},
			{Kind: api.KindBackupRestore, Args: api.BackupRestoreArgs{Guest: "old0", Dir: s.dir, Name: "web"}},
		} {
			s.must(api.KindGuestRename, api.GuestRenameArgs{Guest: "web", Name: fmt.Sprint("old", n)})
			assert.Contains(t, s.must(r.Kind, r.Args).Outcome, fmt.Sprint("/web-vda-", n+2))
		}
	})
}

func TestLeftoversGoWithTheirGuest(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindSnapshotCreate, ofVM1("one"))
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		assert.NotEmpty(t, model.Volume{Tags: s.allTags("vg_san/vm1")}.Leftover(UUID(1)))
		assert.NotContains(t, s.allTags("vg_two/vm1"), model.TagLeftover+UUID(1))
		assert.Contains(t, s.must(api.KindGuestDelete, deleteVM1).Outcome, "vg_san/vm1")
		assert.Empty(t, s.volumeNames())
	})
}

func TestDestroyedLayerCanBeDeleted(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindSnapshotCreate, ofVM1("one"))
		require.Empty(t, s.backUp().Error)
		top := s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume
		require.NoError(t, os.WriteFile(s.data(top), make([]byte, len(s.content(top))), 0o600))
		s.restore(api.BackupRestoreArgs{})
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotDelete, ofVM1("one")).Error, "'virtlvm volume delete "+top)
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: top})
		s.must(api.KindSnapshotDelete, ofVM1("one"))
		s.startOn(s.a)
	})
}

// The steps are those of the manual for a record that is damaged for good.
func TestSnapshotsWithoutARecordCanBeDiscarded(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindSnapshotCreate, ofVM1("one"))
		require.NoError(t, s.Run("kvm-a", "", "lvremove", "-y", record.VolumeName("vg_san", UUID(1))))
		s.must(api.KindVolumeFlatten, api.FlattenArgs{Volume: s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume})
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
		s.must(api.KindSnapshotCreate, ofVM1("two"))
	})
}

func TestAbandonedRestoreCanBeDeleted(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		require.Empty(t, s.backUp().Error)
		for range 3 { // the hosts do not see the backup, so the guest never starts
			require.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.dir, Start: true}).Error, "guest.start failed")
		}
		require.NoError(t, os.RemoveAll(s.dir+"/vm1"))
		abandoned := slices.DeleteFunc(s.volumeNames(), func(name string) bool {
			return !slices.Contains(s.tags(name), model.TagRestoring) || !slices.Contains(s.tags(name), model.TagSuperseded)
		})
		require.Len(t, abandoned, 2)
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: abandoned[0]})
		s.zeroFirst = "vg_san"
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: abandoned[1]})
		s.must(api.KindGuestDelete, deleteVM1)
		assert.Empty(t, s.volumeNames())
	})
}

func TestLiveOnlyChangesAreReported(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindGuestRegister, vm1Args)
		s.volume("vg_two", "data", rigSize)
		s.startOn(s.b)
		changes := func() []string { return s.deps(s.b.Daemon(), s.kill).Local().DiskChanges()["vm1"] }
		attach, detach := api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc"}, api.DetachArgs{Guest: "vm1", Disk: "vdc"}

		c := s.must(api.KindGuestAttach, attach)
		require.Len(t, c.Warnings, 1)
		assert.Equal(t, api.WarnLiveOnly, c.Warnings[0].Code)
		assert.Equal(t, []string{"guest vm1 now uses vg_two/data as disk vdc"}, c.Summary)
		assert.Equal(t, []string{"vdc (vg_two/data) is attached, but not in the definition"}, changes())
		attach.Config = true
		assert.Empty(t, s.must(api.KindGuestAttach, attach).Warnings)
		assert.Empty(t, changes())

		assert.Len(t, s.must(api.KindGuestDetach, detach).Warnings, 1)
		assert.Equal(t, []string{"vdc (vg_two/data) is in the definition, but not attached"}, changes())
		attach.Config, attach.Persistent, detach.Persistent = false, true, true
		assert.Empty(t, s.must(api.KindGuestDetach, detach).Warnings)
		assert.Empty(t, s.must(api.KindGuestAttach, attach).Warnings)
		assert.Empty(t, changes())
	})
}

func TestGuestDeleteSparesADetachedDisk(t *testing.T) {
	suite.Ordinary(t)
	for _, persistent := range []bool{false, true} {
		withBackupSim(t, func(t *testing.T, s *backupSim) {
			s.addGuest(1)
			s.volume("vg_two", "data", rigSize)
			s.must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Persistent: true})
			s.must(api.KindSnapshotCreate, ofVM1("one"))
			s.startOn(s.a)
			s.must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdc", Persistent: persistent})
			s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
			assert.Contains(t, s.must(api.KindGuestDelete, deleteVM1).Outcome, "it was detached")
			assert.Regexp(t, `^\[vg_two/data vg_two/data-layer-\w+\]$`, fmt.Sprint(s.volumeNames()))
		})
	}
}

func TestWarningsReachTheParent(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.Fail("kvm-b")
		args := s.newGuestNamed("kvm-a", "web", "vg_san").Args.(api.GuestCreateArgs)
		args.HA = true
		assert.Contains(t, s.must(api.KindGuestCreate, args).Warnings,
			api.Warning{Code: api.WarnPlacement, Message: "web: no second host is known to be able to restart it"})
	})
}

// The hook cannot finish a command, but has the daemon do so for the next start. The guest has no record of its own.
func TestVirshStartAfterAnInterruptedMove(t *testing.T) {
	suite.Sweep(t)
	refusals := 0
	for point := 5; point < 20; point++ {
		if suite.Sampled(t) && point%4 != 0 {
			continue
		}
		withBackupSim(t, func(t *testing.T, s *backupSim) {
			s.addGuest(1)
			define(t, s.b, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
			s.startOn(s.a)
			move := admin.Request{Host: "kvm-a", Kind: api.KindVolumeMove, Args: moveArgs}
			if s.Disturb([]admin.Request{move}, admin.Disturbance{CutAt: point, Dying: func(string, admin.Domain) {}}).Cut != "kvm-a" {
				return
			}
			if s.b.Virt.Start(ctx, "vm1") != nil {
				refusals++
				time.Sleep(5 * time.Second)
				require.NoError(t, s.b.Virt.Start(ctx, "vm1"), point)
			}
			s.Recover("kvm-a")
			time.Sleep(2 * time.Minute)
			assert.Empty(t, s.Unfinished(), point)
			hosts := s.Observe().Hosts
			assert.Equal(t, hosts["kvm-b"].Running[0].Disks[0].Layers, hosts["kvm-a"].Defined[0].Disks[0].Layers, point)
		})
	}
	assert.NotZero(t, refusals)
}

func TestInterruptedExtensionCanBeRepeated(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	_, err := r.b.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-x-1", "--addtag", "virtlvm.extending=kvm-x-1", "vg_san/vm1")
	require.NoError(t, err)
	v := r.mustAsk(r.a, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize}).end()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "may contain data of deleted volumes")
	assert.Empty(t, r.tags("vg_san/vm1"))
}
