package volume

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/vg"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestStorageInvestigated(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.StorageStory(func(kind string, args any) {
			c := s.MustAsk(s.A, kind, args).Command
			before, err := s.Kind(s.B, kind).Investigate(ctx, c)
			require.NoError(t, err, kind)
			assert.Equal(t, command.NotDone, before.Outcome, kind)
			ended := s.Must(kind, args)
			assert.Equal(t, kind == api.KindVGEvacuate, len(ended.Warnings) > 0, "it deletes what the relocation has left: %s", ended.Outcome)
			entry, _, err := s.A.Store().EntryOf(ctx, ended.Origin, ended.Sequence)
			require.NoError(t, err)
			c.Plan = entry.Plan
			after, err := s.Kind(s.B, kind).Investigate(ctx, c)
			require.NoError(t, err, kind)
			assert.Equal(t, command.Done, after.Outcome, kind)
		})
	})
}

func TestLUNMustBeTheSameOnAllHosts(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		refused := func(kind string, args any, want string) {
			t.Helper()
			assert.Contains(t, s.Submit("kvm-a", kind, args).Error, want)
		}
		for want, broken := range map[string]rig.ArrayLUN{
			"kvm-b: there is no block device":    {Unmapped: "kvm-b"},
			"64.00 GiB there instead of 128.00":  {Stale: "kvm-b"},
			"kvm-b: LVM does not see the physic": {Filtered: "kvm-b"},
		} {
			broken.Size = 2 * rig.LUNSize
			s.Array.Edit(rig.SpareLUN, func(l *rig.ArrayLUN) { *l = broken })
			refused(api.KindVGExtend, rig.ExtendSAN, want)
			refused(api.KindVGCreate, rig.CreateNew, want)
			assert.Zero(t, s.LUN(rig.SpareLUN).PV, "it stays blank")
		}
		s.Array.Edit("vg_san", func(l *rig.ArrayLUN) { l.Size, l.Stale = 2*rig.LUNSize, "kvm-b" })
		refused(api.KindVGGrow, api.VGArgs{VG: "vg_san"}, "kvm-a and kvm-b disagree")
		assert.EqualValues(t, rig.LUNSize, s.LUN("vg_san").PV.Size)

		refused(api.KindVGExtend, api.VGDeviceArgs{VG: "vg_san", Device: "vg_two"}, "signature")
		refused(api.KindVGCreate, rig.ExtendSAN, "already exists")
		refused(api.KindVGCreate, api.VGDeviceArgs{VG: "--force", Device: rig.SpareLUN}, "--force")
		refused(api.KindVGReduce, rig.ExtendSAN, "is not a LUN of")
		refused(api.KindVGReduce, api.VGDeviceArgs{VG: "vg_san", Device: "vg_san"}, "vg evacuate")
		s.B.Release.Set(cluster.RefusedRelease)
		refused(api.KindVGExtend, rig.ExtendSAN, "upgrade virtlvm on kvm-b")
		refused(api.KindVGEvacuate, rig.EvacuateSAN, "upgrade virtlvm on kvm-b")
		refused(api.KindVGRemove, api.VGArgs{VG: "vg_two"}, "upgrade virtlvm on kvm-b")
	})
}

func TestVGThatWasNotSurveyedHasItsHosts(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Array.Edit(rig.SpareLUN, func(l *rig.ArrayLUN) { l.Unmapped = "kvm-b" })
		omitFromSurvey(s, "vg_two")
		extension := s.Submit("kvm-a", api.KindVGExtend, api.VGDeviceArgs{VG: "vg_two", Device: rig.SpareLUN})
		assert.Contains(t, extension.Error, "kvm-b: there is no block device")

		s.B.Release.Set(cluster.RefusedRelease)
		omitFromSurvey(s, "vg_two")
		evacuation := s.Submit("kvm-a", api.KindVGEvacuate, api.VGEvacuateArgs{VG: "vg_two", ToVG: "vg_san"})
		assert.Contains(t, evacuation.Error, "upgrade virtlvm on kvm-b")
	})
}

func TestVGThatWasNotSurveyedIsRemovedOnAllHosts(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		omitFromSurvey(s, "vg_two")
		assert.Contains(t, s.Must(api.KindVGRemove, api.VGArgs{VG: "vg_two"}).Outcome, "removed volume group vg_two on kvm-a, kvm-b")
	})
}

// omitFromSurvey leaves kvm-a as if the LUN of a VG had just returned, or LVM had just created the VG.
func omitFromSurvey(s *rig.BackupSim, name string) {
	scope := s.A.Engine().Scope
	scope.SetVGs(slices.DeleteFunc(slices.Clone(scope.VGs()), func(g lvm.VG) bool { return g.Name == name }))
}

func TestReturningHostReportsAMissingLUN(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Array.Edit(rig.SpareLUN, func(l *rig.ArrayLUN) { l.Unmapped = "kvm-b" })
		s.Fail("kvm-b")
		assert.Contains(t, s.Must(api.KindVGExtend, rig.ExtendSAN).Outcome, "kvm-b is down")
		s.RecoverHost(s.B)
		catchUp := func() string {
			_, problems := vg.CatchUp(ctx, s.Deps(s.B.Daemon(), s.Kill), func(string) bool { return true })
			return strings.Join(rig.ProblemTexts(problems), "\n")
		}
		require.Contains(t, catchUp(), "cannot use LUN spare of volume group vg_san")
		s.Array.Edit(rig.SpareLUN, func(l *rig.ArrayLUN) { l.Unmapped = "" })
		require.Empty(t, catchUp())
	})
}

func TestManualPVMoveIsReported(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "vm2", Size: rig.Size, Moving: true})
	require.NoError(t, err)
	cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "vm2"})
	require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	require.Contains(t, fmt.Sprint(rig.ProblemTexts(vg.ManualMoves(ctx, r.Deps(r.A.Daemon(), r.Kill)))), "guest vm2 cannot migrate")
}

func TestVGChangesCrash(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.Array.Edit(rig.SpareLUN, func(*rig.ArrayLUN) { r.Array.Global = "vg_two" })
		r.NoSteps()
	}, func(t *testing.T, r *rig.Rig) {
		at, after := r.Kill.At, r.Kill.After
		for kind, args := range map[string]any{api.KindVGExtend: rig.ExtendSAN, api.KindVGRemove: api.VGArgs{VG: "vg_two"}} {
			r.Kill.Arm(0, "", false)
			w := r.MustAsk(r.A, kind, args)
			r.Kill.Arm(at, "", after)
			w.EndsAs(command.Done)
		}
		assert.Equal(t, "vg_san", r.Array.Global)
		assert.Equal(t, "vg_san", r.LUN(rig.SpareLUN).PV.VG)
		assert.Zero(t, r.LUN("vg_two").PV)
	})
}

func TestVGRemoveSkipsTheLockOnlyWhereLVMHangs(t *testing.T) {
	suite.Ordinary(t)
	for version, skips := range map[string]bool{"2.03.16": false, "2.03.31": true, "2.03.32": true, "2.03.33": false} {
		r := rig.New(t)
		r.NoSteps()
		r.A.Engine().Survey(ctx)
		r.Array.Version = version
		r.Completes(api.KindVGRemove, api.VGArgs{VG: "vg_two"})
		assert.Equal(t, skips, slices.Contains(r.Array.Removal, "skipvg"), version)
	}
}

func TestLastMetadataSpaceIsKeptForGrowthAndDeletion(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	fill := func(from, toKB int) {
		argv := []string{"vgchange"}
		for i := from; i < toKB; i++ {
			argv = append(argv, "--addtag", fmt.Sprintf("%01000d", i))
		}
		_, err := r.A.Run(append(argv, "vg_san")...)
		require.NoError(t, err)
	}
	assert.Empty(t, r.A.Engine().SpaceAlarms())
	fill(0, 380)
	r.A.Engine().Survey(ctx)
	assert.Contains(t, fmt.Sprint(r.A.Engine().SpaceAlarms()), "volume group vg_san is low on space it is 73% full")
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/early", Size: rig.Size})
	fill(380, 480)
	assert.Contains(t, r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/late", Size: rig.Size}).End().Reason,
		"reserved for growth and deletion")
	assert.False(t, r.Exists("vg_san/late"))
	r.Completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/early", Size: 2 * rig.Size})
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/early"})
}
