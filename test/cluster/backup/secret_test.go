package backup

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const secretOfBackup = "5ec2e700-0000-4000-8000-0000000000aa"

// withSecretOfBackup leaves a secret on kvm-b that only the backup of a deleted guest needs.
func withSecretOfBackup(t *testing.T, test func(*testing.T, *rig.BackupSim)) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		tpm := rig.EmulatedTPM("<encryption secret='" + secretOfBackup + "'/>")
		s.DefineOn(s.A, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>", tpm+"</devices>", 1)))
		saveGuest(s, "vm1")
		loseGuests(s, "vm1")
		s.PutFile(s.B, objects.SecretDir+"/"+secretOfBackup+".xml", "<secret><uuid>"+secretOfBackup+"</uuid></secret>")
		s.PutFile(s.B, objects.ValuePaths(secretOfBackup)[0], "dGVzdA==")
		s.B.Node().Profiles.Pass(ctx)
		test(t, s)
	})
}

func TestRemovalKeepsTheSecretOfABackup(t *testing.T) {
	withSecretOfBackup(t, func(t *testing.T, s *rig.BackupSim) {
		s.B.PowerCut()
		s.Expire()
		refusal := s.Submit("kvm-a", api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"}).Error
		assert.Regexp(t, "secret "+secretOfBackup+", which backup .* of guest vm1 needs", refusal)
	})
}

func TestSyncCopiesTheSecretOfABackup(t *testing.T) {
	withSecretOfBackup(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindHostSync, api.HostSyncArgs{Host: "kvm-a"})
		assert.FileExists(t, s.A.Dir+objects.ValuePaths(secretOfBackup)[0])
		s.B.PowerCut()
		s.Expire()
		s.Must(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"})
	})
}
