package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/test/cluster/suite"
)

func TestRebootIsJudgedBeforeTheShutdown(t *testing.T) {
	suite.Ordinary(t)
	r := newHostingRig(t, "vm1")
	reboot := func() string { return r.do(r.third, api.KindGuestReboot, api.StopArgs{Guest: "vm1"}) }
	r.volume("vg_san", "data", rigSize)
	assert.Contains(t, r.do(r.a, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Config: true}), "now uses")
	define(t, r.b, "other", 20, Disk{Path: "data"})
	require.NoError(t, r.b.Virt.Start(ctx, "other"))
	assert.Regexp(t, "^refused: .*guest vm1 was not shut down.*vg_san/data is held exclusively by kvm-b", reboot())
	assert.Equal(t, "ex", r.state(r.a, "vg_san/vm1"))

	assert.Contains(t, r.do(r.b, api.KindGuestStop, api.StopArgs{Guest: "other"}), "was stopped")
	r.setMemory(r.a, 1) // too little for a start
	assert.Regexp(t, "^guest vm1 was rebooted on kvm-a", reboot())
	assert.Equal(t, "ex", r.state(r.a, "vg_san/data"))
}

func TestStopDoesNotWaitForAGuestWithoutACPI(t *testing.T) {
	suite.Ordinary(t)
	r := newHostingRig(t, "deaf")
	for _, kind := range []string{api.KindGuestStop, api.KindGuestReboot} {
		assert.Regexp(t, "^failed: .*neither ACPI nor", r.do(r.a, kind, api.StopArgs{Guest: "deaf", Timeout: 24 * 60 * 60}))
	}
}

func TestAttachAndDetachCompareBothConfigurations(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withData(r)
	for _, first := range []api.AttachArgs{{Live: true}, {Config: true}} {
		first.Guest, first.Volume = "vm1", "vg_two/data"
		r.completes(api.KindGuestAttach, first)
		r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Persistent: true})
		r.attached()
		r.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Persistent: true})
		r.notAttached()
	}
	r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdb", Live: true})
	r.completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Config: true})
	r.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/data", Persistent: true})
	r.notAttached()

	for want, a := range map[string]api.AttachArgs{
		"invalid bus": {Bus: "fdc"}, "cannot be on the bus": {Bus: "sata", Target: "vdb"}, "attach it with --config": {Bus: "sata"},
	} {
		a.Guest, a.Volume = "vm1", "vg_two/data"
		_, err := r.ask(r.a, api.KindGuestAttach, a)
		assert.ErrorContains(t, err, want)
	}
}

func TestRevertAndRestoreKeepPendingChanges(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Memory: 96 << 20, AddCDROM: true})
		for target, a := range map[string]api.AttachArgs{"vdb": {Live: true}, "vdc": {Config: true}} {
			s.volume("vg_san", target, rigSize)
			a.Guest, a.Volume, a.Target, a.Format = "vm1", "vg_san/"+target, target, "raw"
			s.must(api.KindGuestAttach, a)
		}
		check := func() {
			doc := []byte(s.definitionOf(s.a, "vm1"))
			settings, err := derive.Settings(doc)
			require.NoError(t, err)
			assert.EqualValues(t, 96<<20, settings.Memory)
			assert.Len(t, settings.CDDrives, 1)
			disks, err := derive.WritableDisks(doc)
			require.NoError(t, err)
			assert.ElementsMatch(t, []string{"vda", "vdb", "vdc"}, disks)
		}
		require.Empty(t, s.backUp().Error)
		s.must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1"})
		s.must(api.KindSnapshotRevert, ofVM1("one"))
		check()
		s.must(api.KindSnapshotDelete, ofVM1("one"))
		s.restore(api.BackupRestoreArgs{})
		check()
	})
}
