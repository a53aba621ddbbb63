package guest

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func newGuestNamed(s *rig.BackupSim, host, name, vg string) admin.Request {
	image := s.Dir + "/empty.qcow2"
	rig.QEMUTool(s.T, "qemu-img", "create", "-q", "-f", "qcow2", image, "4M")
	return admin.Request{
		Host: host, Kind: api.KindGuestCreate,
		Args: api.GuestCreateArgs{Name: name, Image: image, VG: vg, Memory: 48 << 20, Networks: []string{"none"}},
	}
}

func TestSimultaneousCommandsKeepNamesUnique(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for seed := range uint64(3) {
			name, old := fmt.Sprint("web", seed), fmt.Sprint("vm", seed+1)
			s.AddGuest(int(seed) + 1)
			requests := []admin.Request{newGuestNamed(s, "kvm-a", name, "vg_san"), newGuestNamed(s, "kvm-b", name, "vg_two")}
			if seed == 2 {
				requests[0] = admin.Request{Host: "kvm-a", Kind: api.KindGuestRename, Args: api.GuestRenameArgs{Guest: old, Name: name}}
			}
			ended := s.Disturb(requests, admin.Disturbance{Seed: seed}).Commands
			assert.NotEqual(t, ended[0].Error == "", ended[1].Error == "", "%s; %s", ended[0].Error, ended[1].Error)
			assert.Contains(t, ended[0].Error+ended[1].Error, "another guest named "+name)
		}
		assert.NotContains(t, s.VolumeNames(), record.VolumeName("vg_san", model.ClusterRecord))
	})
}

func TestUnrelatedGuestsLiveSideBySide(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		const guests = 6
		for round := range 4 + guests/2 - 1 { // two more guests begin in each round
			var requests []admin.Request
			for n := range guests {
				host, name := []string{"kvm-a", "kvm-b"}[n%2], fmt.Sprint("g", n)
				life := []admin.Request{
					newGuestNamed(s, host, name, "vg_san"),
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
		assert.Empty(t, s.VolumeNames())
	})
}

// The record of one guest vanishes between the listing and the reading by the deletion of another.
func TestVanishedRecordIsNoError(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	v, err := r.B.Engine().Lookup(ctx, record.VolumeName("vg_san", cluster.UUID(1)))
	require.NoError(t, err)
	r.SucceedsOn(r.A, api.KindGuestUnregister, rig.VM1Args)
	_, err = r.Deps(r.B.Daemon(), r.Kill).Records().ReadChanged(ctx, v, nil, 0)
	assert.ErrorIs(t, err, record.ErrNone)
}

func TestAttachBetweenTheCheckAndTheRemoval(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddVolume("vg_two", "data", rig.Size)
		var attach api.Command
		s.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
			if p.Kind == "change" && strings.HasPrefix(p.What, "lvremove") {
				s.Cluster.At.Set(nil)
				attach = s.Submit("kvm-a", api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data"})
			}
		})
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/data"}).Error, "vm1")
		assert.NotEmpty(t, attach.Outcome, attach.Error)
		assert.True(t, s.Exists("vg_two/data"))
	})
}

func TestRenameFreesTheName(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		create := newGuestNamed(s, "kvm-a", "web", "vg_san")
		s.Must(create.Kind, create.Args)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "web", Dir: s.Dir})
		for n, r := range []admin.Request{
			newGuestNamed(s, "kvm-a", "web", "vg_two"),
			{Kind: api.KindGuestClone, Args: api.CloneArgs{Guest: "old0", Name: "web"}},
			{Kind: api.KindBackupRestore, Args: api.BackupRestoreArgs{Guest: "old0", Dir: s.Dir, Name: "web"}},
		} {
			s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "web", Name: fmt.Sprint("old", n)})
			assert.Contains(t, s.Must(r.Kind, r.Args).Outcome, fmt.Sprint("/web-vda-", n+2))
		}
	})
}

func TestLeftoversGoWithTheirGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		assert.NotEmpty(t, model.Volume{Tags: s.AllTags("vg_san/vm1")}.Leftover(cluster.UUID(1)))
		assert.NotContains(t, s.AllTags("vg_two/vm1"), model.TagLeftover+cluster.UUID(1))
		assert.Contains(t, s.Must(api.KindGuestDelete, rig.DeleteVM1).Outcome, "vg_san/vm1")
		assert.Empty(t, s.VolumeNames())
	})
}

func TestDestroyedLayerCanBeDeleted(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.Empty(t, s.BackUp().Error)
		top := s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume
		require.NoError(t, os.WriteFile(s.Data(top), make([]byte, len(s.Content(top))), 0o600))
		s.Restore(api.BackupRestoreArgs{})
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotDelete, rig.SnapshotOfVM1("one")).Error, "'virtlvm volume delete "+top)
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: top})
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.StartOn(s.A)
	})
}

// The steps are those of the manual for a record that is damaged for good.
func TestSnapshotsWithoutARecordCanBeDiscarded(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.NoError(t, s.Run("kvm-a", "", "lvremove", "-y", record.VolumeName("vg_san", cluster.UUID(1))))
		s.Must(api.KindVolumeFlatten, api.FlattenArgs{Volume: s.Observe().Hosts["kvm-a"].Defined[0].Disks[0].Layers[0].Volume})
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
	})
}

func TestAbandonedRestoreCanBeDeleted(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		require.Empty(t, s.BackUp().Error)
		for range 3 { // the hosts do not see the backup, so the guest never starts
			require.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Start: true}).Error,
				"guest.start failed")
		}
		require.NoError(t, os.RemoveAll(s.Dir+"/vm1"))
		abandoned := slices.DeleteFunc(s.VolumeNames(), func(name string) bool {
			return !slices.Contains(s.Tags(name), model.TagRestoring) || !slices.Contains(s.Tags(name), model.TagSuperseded)
		})
		require.Len(t, abandoned, 2)
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: abandoned[0]})
		s.ZeroFirst = "vg_san"
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: abandoned[1]})
		s.Must(api.KindGuestDelete, rig.DeleteVM1)
		assert.Empty(t, s.VolumeNames())
	})
}

func TestLiveOnlyChangesAreReported(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.AddVolume("vg_two", "data", rig.Size)
		s.StartOn(s.B)
		changes := func() []string { return s.Deps(s.B.Daemon(), s.Kill).Local().DiskChanges()["vm1"] }
		attach := api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Live: true}
		detach := api.DetachArgs{Guest: "vm1", Disk: "vdc", Live: true}

		c := s.Must(api.KindGuestAttach, attach)
		assert.Empty(t, c.Warnings)
		assert.Equal(t, []string{"guest vm1 now uses vg_two/data as disk vdc"}, c.Summary)
		assert.Equal(t, []string{"vdc (vg_two/data) is attached, but not in the definition"}, changes())
		attach.Live, attach.Config = false, true
		assert.Empty(t, s.Must(api.KindGuestAttach, attach).Warnings)
		assert.Empty(t, changes())

		assert.Empty(t, s.Must(api.KindGuestDetach, detach).Warnings)
		assert.Equal(t, []string{"vdc (vg_two/data) is in the definition, but not attached"}, changes())
		attach.Config, detach.Live = false, false
		assert.Empty(t, s.Must(api.KindGuestDetach, detach).Warnings)
		assert.Empty(t, s.Must(api.KindGuestAttach, attach).Warnings)
		assert.Empty(t, changes())
	})
}

func TestGuestDeleteSparesADetachedDisk(t *testing.T) {
	suite.Ordinary(t)
	for _, persistent := range []bool{false, true} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			s.AddVolume("vg_two", "data", rig.Size)
			s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Persistent: true})
			s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
			s.StartOn(s.A)
			s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdc", Live: true, Config: persistent})
			s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
			assert.Contains(t, s.Must(api.KindGuestDelete, rig.DeleteVM1).Outcome, "it was detached")
			assert.Regexp(t, `^\[vg_two/data vg_two/data-layer-\w+\]$`, fmt.Sprint(s.VolumeNames()))
		})
	}
}

func TestWarningsReachTheParent(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Fail("kvm-b")
		args := newGuestNamed(s, "kvm-a", "web", "vg_san").Args.(api.GuestCreateArgs)
		args.HA = true
		assert.Contains(t, s.Must(api.KindGuestCreate, args).Warnings,
			api.Warning{Code: api.WarnPlacement, Message: "web: no second host is known to be able to restart it"})
	})
}

// The hook cannot finish a command, but has the daemon do so for the next start. The guest has no record of its own.
func TestVirshStartAfterAnInterruptedMove(t *testing.T) {
	suite.Sweep(t)
	refusals := 0
	for point := 5; point < 20; point++ {
		if suite.Sampled() && point%4 != 0 {
			continue
		}
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			cluster.Define(t, s.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
			s.StartOn(s.A)
			move := admin.Request{Host: "kvm-a", Kind: api.KindVolumeMove, Args: rig.MoveArgs}
			if s.Disturb([]admin.Request{move}, admin.Disturbance{CutAt: point, Dying: func(string, admin.Domain) {}}).Cut != "kvm-a" {
				return
			}
			if s.B.Virt.Start(ctx, "vm1") != nil {
				refusals++
				time.Sleep(5 * time.Second)
				require.NoError(t, s.B.Virt.Start(ctx, "vm1"), point)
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
	r := rig.New(t)
	_, err := r.B.Run("lvchange", "--addtag", "virtlvm.incomplete=kvm-x-1", "--addtag", "virtlvm.extending=kvm-x-1", "vg_san/vm1")
	require.NoError(t, err)
	v := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size}).End()
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "may contain data of deleted volumes")
	assert.Empty(t, r.Tags("vg_san/vm1"))
}
