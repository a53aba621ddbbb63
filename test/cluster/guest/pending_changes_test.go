package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestRebootIsJudgedBeforeTheShutdown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "vm1")
	reboot := func() string { return r.Do(r.Third, api.KindGuestReboot, api.StopArgs{Guest: "vm1"}) }
	r.AddVolume("vg_san", "data", rig.Size)
	assert.Contains(t, r.Do(r.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Config: true}), "now uses")
	cluster.Define(t, r.B, "other", 20, cluster.Disk{Path: "data"})
	require.NoError(t, r.B.Virt.Start(ctx, "other"))
	assert.Regexp(t, "^refused: .*guest vm1 was not shut down.*vg_san/data is held exclusively by kvm-b", reboot())
	assert.Equal(t, "ex", r.State(r.A, "vg_san/vm1"))

	assert.Contains(t, r.Do(r.B, api.KindGuestStop, api.StopArgs{Guest: "other"}), "was stopped")
	r.SetMemory(r.A, 1) // too little for a start
	assert.Regexp(t, "^guest vm1 was rebooted on kvm-a", reboot())
	assert.Equal(t, "ex", r.State(r.A, "vg_san/data"))
}

func TestStopDoesNotWaitForAGuestWithoutACPI(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "deaf")
	for _, kind := range []string{api.KindGuestStop, api.KindGuestReboot} {
		assert.Regexp(t, "^failed: .*neither ACPI nor", r.Do(r.A, kind, api.StopArgs{Guest: "deaf", Timeout: 24 * 60 * 60}))
	}
}

func TestAttachAndDetachCompareBothConfigurations(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithData(r)
	for _, first := range []api.AttachArgs{{Live: true}, {Config: true}} {
		first.Guest, first.Volume = "vm1", "vg_two/data"
		r.Completes(api.KindGuestAttach, first)
		r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Persistent: true})
		attached(r)
		r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Persistent: true})
		notAttached(r)
	}
	r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdb", Live: true})
	r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Config: true})
	r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/data", Persistent: true})
	notAttached(r)

	for want, a := range map[string]api.AttachArgs{
		"invalid bus": {Bus: "fdc"}, "cannot be on the bus": {Bus: "sata", Target: "vdb"}, "attach it with --config": {Bus: "sata"},
	} {
		a.Guest, a.Volume = "vm1", "vg_two/data"
		_, err := r.Ask(r.A, api.KindGuestAttach, a)
		assert.ErrorContains(t, err, want)
	}
}

func TestRevertAndRestoreKeepPendingChanges(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Memory: 96 << 20, AddCDROM: true})
		for target, a := range map[string]api.AttachArgs{"vdb": {Live: true}, "vdc": {Config: true}} {
			s.AddVolume("vg_san", target, rig.Size)
			a.Guest, a.Volume, a.Target, a.Format = "vm1", "vg_san/"+target, target, "raw"
			s.Must(api.KindGuestAttach, a)
		}
		check := func() {
			doc := []byte(s.DefinitionOf(s.A, "vm1"))
			settings, err := domainedit.Settings(doc)
			require.NoError(t, err)
			assert.EqualValues(t, 96<<20, settings.Memory)
			assert.Len(t, settings.CDDrives, 1)
			disks, err := domainedit.WritableDisks(doc)
			require.NoError(t, err)
			assert.ElementsMatch(t, []string{"vda", "vdb", "vdc"}, disks)
		}
		require.Empty(t, s.BackUp().Error)
		s.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1"})
		s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		check()
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.Restore(api.BackupRestoreArgs{})
		check()
	})
}

func TestPlanOfADetachShowsBothTargets(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		s.AddVolume("vg_san", "data", rig.Size)
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Format: "raw", Target: "vdb", Live: true})
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Format: "raw", Target: "vdc", Config: true})

		plan, err := s.Plan("kvm-a", api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/data", Live: true, Config: true})

		require.NoError(t, err)
		require.Len(t, plan.Changes, 2)
		assert.Equal(t, "disk vdb, in the running guest", plan.Changes[0].Property)
		assert.Equal(t, "disk vdc, in the definition", plan.Changes[1].Property)
	})
}
