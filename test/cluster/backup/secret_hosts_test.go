package backup

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestCopiesKeepASecretOnTheAllowedHosts(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		tpm := rig.EmulatedTPM("<encryption secret='" + secretOfBackup + "'/>")
		s.DefineOn(s.A, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>", tpm+"</devices>", 1)))
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RuleChange: api.RuleChange{Hosts: &[]string{"kvm-a"}}})
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})

		for name, c := range map[string]api.Command{
			"clone": s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone"}),
			"copy":  s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Name: "copy"}),
		} {
			entry, isRegistered := s.B.Node().Registry.Lookup(name)
			require.True(t, isRegistered, name)
			assert.Equal(t, []string{"kvm-a"}, entry.Rules().Hosts, name)
			assert.NotContains(t, c.Outcome, "placement rules", name)
		}
		need, isNeeded := s.B.Node().Needs.Demand().Needs[objects.SecretRef(secretOfBackup, "", "")]
		require.True(t, isNeeded)
		assert.False(t, need.IsLocal)

		loseGuests(s, "vm1")
		restored := s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir})
		assert.Contains(t, restored.Outcome, "it may run only on kvm-a", "already at its registration")
	})
}
