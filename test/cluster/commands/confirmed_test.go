package commands

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func mustPlan(s *rig.BackupSim, host, kind string, args any, assume ...api.PlannedGuest) api.CommandPlan {
	s.T.Helper()
	plan, err := s.Plan(host, kind, args, assume...)
	require.NoError(s.T, err)
	return plan
}

func mustConfirm(s *rig.BackupSim, host, kind string, args any, plan api.CommandPlan) api.Command {
	s.T.Helper()
	c, err := s.Confirm(host, kind, args, plan.Digest)
	require.NoError(s.T, err)
	require.Empty(s.T, c.Error)
	return c
}

func changesOf(plan api.CommandPlan) map[string]string {
	changes := map[string]string{}
	for _, c := range plan.Changes {
		changes[c.Property] = c.From + " -> " + c.To
	}
	return changes
}

func TestStalePlanRunsNothing(t *testing.T) {
	suite.Ordinary(t)
	retake := func(s *rig.BackupSim) {
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("good"))
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("good"))
	}
	later := func(s *rig.BackupSim) { s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("broken")) }
	recreate := func(s *rig.BackupSim) {
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 1 << 20})
	}
	for name, c := range map[string]struct {
		kind      string
		args      any
		meanwhile func(*rig.BackupSim)
	}{
		"revert to a later snapshot":   {api.KindSnapshotRevert, rig.SnapshotOfVM1(""), later},
		"revert to a namesake":         {api.KindSnapshotRevert, rig.SnapshotOfVM1("good"), retake},
		"rollback to a later snapshot": {api.KindSnapshotRollback, api.RollbackArgs{Guest: "vm1", Start: true}, later},
		"deletion of a namesake":       {api.KindSnapshotDelete, rig.SnapshotOfVM1("good"), retake},
		"deletion of more volumes":     {api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"}, later},
		"deletion of a new volume":     {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"}, recreate},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 1 << 20})
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("good"))
				plan := mustPlan(s, "kvm-b", c.kind, c.args)

				c.meanwhile(s)
				before := s.VolumeNames()
				_, err := s.Confirm("kvm-b", c.kind, c.args, plan.Digest)
				assert.Equal(t, api.KindPlanChanged, api.KindOf(err), err)
				assert.Equal(t, before, s.VolumeNames())

				mustConfirm(s, "kvm-b", c.kind, c.args, mustPlan(s, "kvm-b", c.kind, c.args))
			})
		})
	}
}

func TestPlanChangesWithTheHostOfItsGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		stop := api.StopArgs{Guest: "vm1", Force: true}
		plan := mustPlan(s, "kvm-a", api.KindGuestStop, stop)

		s.Must(api.KindGuestStop, stop)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"})
		_, err := s.Confirm("kvm-a", api.KindGuestStop, stop, plan.Digest)
		assert.Equal(t, api.KindPlanChanged, api.KindOf(err), err)
		assert.Equal(t, "kvm-b", s.RunningHost().Name)
	})
}

func TestPlanOfARestoreInventsNoName(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		plan := mustPlan(s, "kvm-a", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir})
		require.Len(t, plan.Volumes, 1)
		assert.Equal(t, "vg_san/vm1-vda-rXXXXXX", plan.Volumes[0].To)
		assert.Contains(t, plan.Targets, plan.Volumes[0].To)
	})
}

func TestRevertChecksItsPlanUnderTheLock(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindSnapshotRevert:   rig.SnapshotOfVM1("one"),
		api.KindSnapshotRollback: api.RollbackArgs{Guest: "vm1", Name: "one", Force: true},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))

				revert := s.MustAsk(s.A, kind, args)
				revert.Command.Confirmed = true
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
				assert.Contains(t, revert.EndsAs(command.NotDone), "have changed since the revert was confirmed")

				revert = s.MustAsk(s.A, kind, args)
				revert.Command.Confirmed = true
				s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
				assert.Contains(t, revert.EndsAs(command.NotDone), "was replaced")
			})
		})
	}
}

func TestPlansUseTheTermsOfTheUser(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		s.Must(api.KindGuestSet, map[string]any{"guest": "vm1", "cpus": 3})
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 1 << 20})
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Target: "vdb", Config: true})

		revert := mustPlan(s, "kvm-a", api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		assert.Regexp(t, `^3 -> \d$`, changesOf(revert)["CPUs"])
		assert.Equal(t, "vg_san/data -> ", changesOf(revert)["disk vdb"])
		require.Len(t, revert.Losses, 1)
		assert.Equal(t, "disk vda of guest vm1", revert.Losses[0].Object)

		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		stop := mustPlan(s, "kvm-b", api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		assert.Equal(t, "running on kvm-a -> shut off", changesOf(stop)[api.PropertyState])
		assert.Len(t, stop.Losses, 1)
	})
}

func TestGuestsGoToTheHostsOfTheirPlans(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		var plans []api.CommandPlan
		var placed []api.PlannedGuest
		for i, name := range []string{"vm1", "vm2"} {
			s.AddGuest(i + 1)
			s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: name})
			s.Must(api.KindGuestSet, map[string]any{"guest": name, "apart": "web"})
		}
		for _, name := range []string{"vm1", "vm2"} {
			plan := mustPlan(s, "kvm-a", api.KindGuestStart, api.StartArgs{Guest: name}, placed...)
			plans = append(plans, plan)
			placed = append(placed, plan.Guests...)
		}
		assert.NotEqual(t, placed[0].To, placed[1].To)

		for _, i := range []int{1, 0} { // in this order, placement alone would swap the hosts
			c := mustConfirm(s, "kvm-a", api.KindGuestStart, api.StartArgs{Guest: placed[i].Guest}, plans[i])
			assert.Equal(t, placed[i].To, c.Executor)
		}
	})
}

func TestDrainKeepsItsConfirmedDestinations(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		s := &rig.BackupSim{AdminSim: rig.NewAdminSim(t, []string{"kvm-a", "kvm-b", "kvm-c"})}
		s.B = s.Cluster.Hosts["kvm-b"]
		s.AddGuest(1)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		s.SetMemory(s.Cluster.Hosts["kvm-b"], 1000)
		s.SetMemory(s.Cluster.Hosts["kvm-c"], 999)
		drain := api.DrainArgs{Host: "kvm-a"}
		plan := mustPlan(s, "kvm-b", api.KindHostDrain, drain)
		require.Equal(t, "kvm-b", plan.Guests[0].To)

		s.SetMemory(s.Cluster.Hosts["kvm-c"], 1001)
		mustConfirm(s, "kvm-b", api.KindHostDrain, drain, plan)
		assert.Equal(t, "kvm-b", s.RunningHost().Name)
	})
}

func TestPlansForTheWholeCluster(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for i, name := range []string{"vm1", "vm2"} {
			s.AddGuest(i + 1)
			s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: name})
			s.Must(api.KindGuestStart, api.StartArgs{Guest: name, On: "kvm-a"})
			s.Must(api.KindGuestSet, map[string]any{"guest": name, "apart": "web"})
		}
		plan := mustPlan(s, "kvm-a", api.KindClusterBalance, api.BalanceArgs{})
		assert.Equal(t, "running on kvm-a -> running on kvm-b", changesOf(plan)[api.PropertyState])
		mustConfirm(s, "kvm-a", api.KindClusterBalance, api.BalanceArgs{}, plan)

		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		restore := api.ClusterRestoreArgs{From: s.Dir, Guests: []string{"vm1"}}
		plan = mustPlan(s, "kvm-a", api.KindClusterRestore, restore)
		assert.Contains(t, changesOf(plan)["content"], "backup ")
		s.After(90 * time.Second)
		mustConfirm(s, "kvm-a", api.KindClusterRestore, restore, plan)
	})
}
