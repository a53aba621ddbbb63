package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func registrationOfVM1(s *rig.BackupSim) *registration.Guest {
	entry, _ := s.A.Node().Registry.Lookup("vm1")
	require.NotNil(s.T, entry.Guest)
	return entry.Guest
}

func TestRulesFromTwoHostsAreAllKept(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		changes := []api.RuleChange{{Apart: new("dc")}, {Together: new("shop")}, {Hosts: &[]string{"kvm-a", "kvm-b"}}}
		allAtOnce(s, len(changes), api.KindGuestSet, func(n int) any { return api.GuestSetArgs{Guest: "vm1", RuleChange: changes[n]} })

		verdict := overtake(s, api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(3)}, api.HAArgs{Guest: "vm1", Delay: new(int64(9))})
		require.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
		policies := []api.HAArgs{{Guest: "vm1", MaxRestarts: new(2)}, {Guest: "vm1", Apart: new("web")}}
		allAtOnce(s, len(policies), api.KindHAEnable, func(n int) any { return policies[n] })

		guest := registrationOfVM1(s)
		assert.Equal(t, api.PlacementRules{Hosts: []string{"kvm-a", "kvm-b"}, Apart: "web", Together: "shop"}, guest.Rules())
		assert.Equal(t, []int{3, 9, 2}, []int{guest.HA.Priority, int(guest.HA.Delay), guest.HA.MaxRestarts})
	})
}

func TestRulesSurviveRevertAndRestore(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.Must(api.KindSnapshotCreate, map[string]string{"guest": "vm1", "name": "before"})
		rules := api.PlacementRules{Hosts: []string{"kvm-b"}, Apart: "dc", Together: "shop"}
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RuleChange: rules.AsChange()})
		s.Must(api.KindSnapshotRevert, map[string]string{"guest": "vm1", "name": "before"})
		assert.Equal(t, rules, registrationOfVM1(s).Rules())

		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		restore := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Start: true}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, "add --host kvm-b")
		restore.Start = false
		s.Must(api.KindBackupRestore, restore)
		assert.Equal(t, rules, registrationOfVM1(s).Rules())
	})
}
