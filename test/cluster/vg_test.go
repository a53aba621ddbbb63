package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/vg"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestStorageInvestigated(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.storageStory(func(kind string, args any) {
			c := s.mustAsk(s.a, kind, args).c
			before, err := s.kind(s.b, kind).Investigate(ctx, c)
			require.NoError(t, err, kind)
			assert.Equal(t, notDone, before.Outcome, kind)
			ended := s.must(kind, args)
			assert.Equal(t, kind == api.KindVGEvacuate, len(ended.Warnings) > 0, "it deletes what the relocation has left: %s", ended.Outcome)
			entry, _, err := s.a.Store().EntryOf(ctx, ended.Origin, ended.Sequence)
			require.NoError(t, err)
			c.Plan = entry.Plan
			after, err := s.kind(s.b, kind).Investigate(ctx, c)
			require.NoError(t, err, kind)
			assert.Equal(t, done, after.Outcome, kind)
		})
	})
}

func TestLUNMustBeTheSameOnAllHosts(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		refused := func(kind string, args any, want string) {
			t.Helper()
			assert.Contains(t, s.Submit("kvm-a", kind, args).Error, want)
		}
		for want, broken := range map[string]arrayLUN{
			"kvm-b: there is no block device":    {unmapped: "kvm-b"},
			"64.00 GiB there instead of 128.00":  {stale: "kvm-b"},
			"kvm-b: LVM does not see the physic": {filtered: "kvm-b"},
		} {
			broken.size = 2 * lunSize
			s.array.edit(spareLUN, func(l *arrayLUN) { *l = broken })
			refused(api.KindVGExtend, extendSAN, want)
			refused(api.KindVGCreate, createNew, want)
			assert.Zero(t, s.lun(spareLUN).pv, "it stays blank")
		}
		s.array.edit("vg_san", func(l *arrayLUN) { l.size, l.stale = 2*lunSize, "kvm-b" })
		refused(api.KindVGGrow, api.VGArgs{VG: "vg_san"}, "kvm-a and kvm-b disagree")
		assert.EqualValues(t, lunSize, s.lun("vg_san").pv.Size)

		refused(api.KindVGExtend, api.VGDeviceArgs{VG: "vg_san", Device: "vg_two"}, "signature")
		refused(api.KindVGCreate, extendSAN, "already exists")
		refused(api.KindVGCreate, api.VGDeviceArgs{VG: "--force", Device: spareLUN}, "--force")
		refused(api.KindVGReduce, extendSAN, "is not a LUN of")
		refused(api.KindVGReduce, api.VGDeviceArgs{VG: "vg_san", Device: "vg_san"}, "vg evacuate")
		s.b.release.Set(firstRelease)
		refused(api.KindVGExtend, extendSAN, "lacks the feature")
		refused(api.KindVGEvacuate, evacuateSAN, "lacks the feature")
		refused(api.KindVGRemove, api.VGArgs{VG: "vg_two"}, "lacks the feature")
	})
}

func TestReturningHostReportsAMissingLUN(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.array.edit(spareLUN, func(l *arrayLUN) { l.unmapped = "kvm-b" })
		s.Fail("kvm-b")
		assert.Contains(t, s.must(api.KindVGExtend, extendSAN).Outcome, "kvm-b is down")
		s.recover(s.b)
		catchUp := func() string {
			_, problems := vg.CatchUp(ctx, s.deps(s.b.Daemon(), s.kill), func(string) bool { return true })
			return strings.Join(texts(problems), "\n")
		}
		require.Contains(t, catchUp(), "cannot use LUN spare of volume group vg_san")
		s.array.edit(spareLUN, func(l *arrayLUN) { l.unmapped = "" })
		require.Empty(t, catchUp())
	})
}

func TestManualPVMoveIsReported(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	_, err := r.c.SAN.AddLV("vg_san", san.LVSpec{Name: "vm2", Size: rigSize, Moving: true})
	require.NoError(t, err)
	define(t, r.a, "vm2", 2, Disk{Path: "vm2"})
	require.NoError(t, r.a.Virt.Start(ctx, "vm2"))
	require.Contains(t, fmt.Sprint(texts(vg.ManualMoves(ctx, r.deps(r.a.Daemon(), r.kill)))), "guest vm2 cannot migrate")
}

func TestVGChangesCrash(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		r.array.edit(spareLUN, func(*arrayLUN) { r.array.global = "vg_two" })
		r.noSteps()
	}, func(t *testing.T, r *rig) {
		at, after := r.kill.at, r.kill.after
		for kind, args := range map[string]any{api.KindVGExtend: extendSAN, api.KindVGRemove: api.VGArgs{VG: "vg_two"}} {
			r.kill.arm(0, "", false)
			w := r.mustAsk(r.a, kind, args)
			r.kill.arm(at, "", after)
			w.endsAs(done)
		}
		assert.Equal(t, "vg_san", r.array.global)
		assert.Equal(t, "vg_san", r.lun(spareLUN).pv.VG)
		assert.Zero(t, r.lun("vg_two").pv)
	})
}

func TestVGRemoveSkipsTheLockOnlyWhereLVMHangs(t *testing.T) {
	suite.Ordinary(t)
	for version, skips := range map[string]bool{"2.03.16": false, "2.03.31": true, "2.03.32": true, "2.03.33": false} {
		r := newRig(t)
		r.noSteps()
		r.a.Engine().Survey(ctx)
		r.array.version = version
		r.completes(api.KindVGRemove, api.VGArgs{VG: "vg_two"})
		assert.Equal(t, skips, slices.Contains(r.array.removal, "skipvg"), version)
	}
}

func TestLastMetadataSpaceIsKeptForGrowthAndDeletion(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	fill := func(from, toKB int) {
		argv := []string{"vgchange"}
		for i := from; i < toKB; i++ {
			argv = append(argv, "--addtag", fmt.Sprintf("%01000d", i))
		}
		_, err := r.a.Run(append(argv, "vg_san")...)
		require.NoError(t, err)
	}
	assert.Empty(t, r.a.Engine().SpaceAlarms())
	fill(0, 380)
	r.a.Engine().Survey(ctx)
	assert.Contains(t, fmt.Sprint(r.a.Engine().SpaceAlarms()), "volume group vg_san is low on space it is 73% full")
	r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/early", Size: rigSize})
	fill(380, 480)
	assert.Contains(t, r.mustAsk(r.a, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/late", Size: rigSize}).end().Reason, "reserved for growth and deletion")
	assert.False(t, r.exists("vg_san/late"))
	r.completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/early", Size: 2 * rigSize})
	r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/early"})
}
