package random

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Each sequence ends in a command whose effect is easily left out of its plan. The administrator compares the two.
func TestPlansForeseeTheExecution(t *testing.T) {
	suite.Ordinary(t)
	for name, sequence := range map[string]string{
		"host that is down": "115,virsh.managedsave:338,virsh.start:366,virsh.edit:12,guest.reset-state:167,host.fail:598,guest.set:634",
		"committed layer, and uploads on a host that is down": "110,virsh.blockcommit:331,virsh.undefine:476,virsh.migrate:472," +
			"snapshot.create:102,host.fail:196,backup.policy-set:158,backup.remote-accept:669",
		"saved memory on a host that is down": "118,virsh.start:713,virsh.managedsave:630,virsh.start:860,guest.migrate:816," +
			"host.fail:488,guest.attach:860,backup.create:103,volume.snapshot:1,guest.reset-state:198,guest.detach:688,guest.reboot:160",
		"revocation beside a host that is down":       "289,volume.resize:104,host.fail:742,access.revoke:929",
		"evacuation of a volume with a retained lock": "825,volume.relocate:833",
		"start with an outdated definition":           "500,virsh.blockcommit:490,guest.start:752",
		"drain of a guest that has no other host":     "869,guest.resume:713,guest.rules:704",
		"prune of a restored disk after a revert":     "222,backup.restore.prune:688,snapshot.revert:89,backup.restore.prune:193",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := admin.ParseSequence(sequence)
			require.NoError(t, err)
			story, err := administer(t, s, admin.Tally{})
			require.NoError(t, err, story)
		})
	}
}

func withTwoHosts(t *testing.T, test func(*testing.T, *rig.AdminSim)) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) { test(t, rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})) })
}

// requireStopSuffices checks that only the preview that assumes a stop accepts a request for the running guest vm, and that it is right.
func requireStopSuffices(s *rig.AdminSim, kind string, args any, refusal string) {
	t := s.T
	_, err := s.Plan("kvm-a", kind, args)
	require.ErrorContains(t, err, refusal)
	plan, err := s.PlanAsStopped("kvm-a", kind, args)
	require.NoError(t, err)
	assert.Equal(t, "vm", plan.StopFirst.Guest)
	assert.Equal(t, []string{"virtlvm", "guest", "stop", "vm"}, plan.StopFirst.Remedy.Argv)
	assert.Contains(t, plan.StopFirst.Note, "guest vm must be stopped first with 'virtlvm guest stop vm': ")
	assert.Contains(t, plan.StopFirst.Note, refusal)
	assert.Contains(t, plan.Notes, plan.StopFirst.Note)
	assert.Contains(t, plan.Remedies, plan.StopFirst.Remedy)
	assert.NotEmpty(t, plan.Changes)
	require.Contains(t, s.Submit("kvm-a", kind, args).Error, refusal)

	require.Empty(t, s.Submit("kvm-a", api.KindGuestStop, api.StopArgs{Guest: "vm", Force: true}).Error)
	plan, err = s.PlanAsStopped("kvm-a", kind, args)
	require.NoError(t, err)
	assert.Zero(t, plan.StopFirst)
	assert.Empty(t, s.Submit("kvm-a", kind, args).Error)
}

func TestPlanOfAMoveThatCannotBeLive(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		_, err := s.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "mirrored", Type: "raid1"})
		require.NoError(t, err)
		cluster.Define(t, s.A, "vm", 9, cluster.Disk{Path: "mirrored"})
		require.NoError(t, s.A.Virt.Start(t.Context(), "vm"))
		requireStopSuffices(s, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm", ToHost: "kvm-b"}, "LVM cannot share")
	})
}

func TestPlanOfAMoveWithCopiesThatCannotBeLive(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		s.AddVolume("vg_san", "system", rig.Size)
		_, err := s.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "mirrored", Type: "raid1"})
		require.NoError(t, err)
		cluster.Define(t, s.A, "vm", 9, cluster.Disk{Path: "system"}, cluster.Disk{Path: "mirrored"})
		require.NoError(t, s.A.Virt.Start(t.Context(), "vm"))
		args := api.GuestMoveArgs{Guest: "vm", ToHost: "kvm-b", ToVG: "vg_two", Disks: []string{"vda"}}

		plan, err := s.PlanAsStopped("kvm-a", api.KindGuestMove, args)
		require.NoError(t, err)
		require.NotEmpty(t, plan.Volumes)
		assert.Equal(t, "the disk is copied to kvm-b and verified", plan.Volumes[len(plan.Volumes)-1].Reason)

		args.DeleteSource = true
		plan, err = s.PlanAsStopped("kvm-a", api.KindGuestMove, args)
		require.NoError(t, err)
		assert.Equal(t, "vm", plan.StopFirst.Guest, "a staged move needs the stop too")

		args.DeleteSource = false
		requireStopSuffices(s, api.KindGuestMove, args, "LVM cannot share")
	})
}

func TestPlanOfAFlattenWhoseGuestIgnoresTheBackingImage(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		s.AddVolume("vg_san", "below", rig.Size)
		s.AddVolume("vg_san", "above", 4*rig.Size)
		image := filepath.Join(t.TempDir(), "above")
		rig.QEMUTool(t, "qemu-img", "create", "-fqcow2", "-u", "-b", "/dev/vg_san/below", "-Fraw", image, strconv.Itoa(rig.Size))
		rig.QEMUTool(t, "dd", "conv=notrunc", "if="+image, "of="+s.Data("vg_san/above"))
		cluster.Define(t, s.A, "vm", 9, cluster.Disk{Path: "above", Format: "qcow2", Extra: "<backingStore/>"})
		require.NoError(t, s.A.Virt.Start(t.Context(), "vm"))
		args := api.FlattenArgs{Volume: "vg_san/above"}
		_, err := s.PlanAsStopped("kvm-a", api.KindVolumeFlatten, args)
		require.Error(t, err, "the definition also contradicts the header")

		cluster.Define(t, s.A, "vm", 9, cluster.Disk{Path: "above", Format: "qcow2"})
		requireStopSuffices(s, api.KindVolumeFlatten, args, "runs without the backing image")
	})
}

// startWithoutVirtio starts the guest vm on kvm-b, with an IDE disk and no CD drive.
func startWithoutVirtio(s *rig.AdminSim) {
	s.AddVolume("vg_san", "system", rig.Size)
	definition := string(cluster.XML("vm", cluster.UUID(9), cluster.Disk{Path: "system"}))
	s.DefineOn(s.Cluster.Hosts["kvm-b"], []byte(strings.Replace(definition, "dev='vda' bus='virtio'", "dev='hda' bus='ide'", 1)))
	require.NoError(s.T, s.Cluster.Hosts["kvm-b"].Virt.Start(s.T.Context(), "vm"))
}

func TestPlanOfAMediumThatCannotBePlugged(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		startWithoutVirtio(s)
		args := api.InsertArgs{Guest: "vm", File: s.Dir + "/tools.iso"}
		require.NoError(t, os.WriteFile(args.File, rig.PatternData, 0o600))
		requireStopSuffices(s, api.KindGuestInsert, args, "may lack the driver")
	})
}

func TestPlanOfACDDriveThatCannotBePlugged(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		startWithoutVirtio(s)
		s.AddVolume("vg_san", "tools", rig.Size)
		args := api.AttachArgs{Guest: "vm", Volume: "vg_san/tools", CDROM: true, Live: true, Config: true}
		_, err := s.PlanAsStopped("kvm-a", api.KindGuestAttach, args)
		require.ErrorContains(t, err, "may lack the driver", "a stopped guest would refuse --live")

		args.Live = false
		args.Config = false
		requireStopSuffices(s, api.KindGuestAttach, args, "may lack the driver")
	})
}

func TestMigrationToAHostWithOtherNamesIsRefused(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, s *rig.AdminSim) {
		s.AddVolume("vg_san", "system", rig.Size)
		cluster.Define(t, s.A, "vm", 9, cluster.Disk{Path: "system"})
		cluster.Define(t, s.Cluster.Hosts["kvm-b"], "old", 9, cluster.Disk{Path: "system"})
		require.NoError(t, s.A.Virt.Start(t.Context(), "vm"))
		args := api.MigrateArgs{Guest: "vm", To: "kvm-b"}

		_, err := s.Plan("kvm-a", api.KindGuestMigrate, args)
		require.EqualError(t, err, "cannot migrate vm to kvm-b: it is named old there; run 'ssh kvm-b virsh domrename old vm' first")
		assert.Len(t, api.RemediesOf(err), 1)

		require.NoError(t, s.Run("kvm-b", "", "virsh", "domrename", "old", "vm"))
		assert.Empty(t, s.Submit("kvm-a", api.KindGuestMigrate, args).Error)
	})
}
