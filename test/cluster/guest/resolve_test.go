package guest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// definitionOfVM1 returns the definition of vm1 on kvm-a.
func definitionOfVM1(s *rig.BackupSim) string {
	return cluster.HostFile(s.A, "/etc/libvirt/qemu/vm1.xml")
}

// editInConflict stores one definition of the registered guest vm1, and makes another the conflicting edit of kvm-b.
func editInConflict(s *rig.BackupSim, stored, conflicting string) {
	err := s.A.Node().Registry.Change(ctx, cluster.UUID(1), func(guest *registration.Guest) error {
		conflicting = strings.Replace(conflicting, "</name>", "</name><title>second</title>", 1)
		guest.Replace(registration.NewDefinition([]byte(stored), "", s.Now()))
		guest.Conflicts = append(guest.Conflicts, registration.NewDefinition([]byte(conflicting), "kvm-b", s.Now()))
		return nil
	})
	require.NoError(s.T, err)
	s.Sync()
}

func keepOfVM1(choice string) api.ResolveEditArgs {
	return api.ResolveEditArgs{Guest: "vm1", Keep: choice}
}

func TestResolveRefusesAnEditThatHasMissedAChangeOfDisks(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindSnapshotCreate: rig.SnapshotOfVM1("two"),
		api.KindSnapshotRevert: rig.SnapshotOfVM1("one"),
		api.KindSnapshotDelete: rig.SnapshotOfVM1("zero"),
		api.KindGuestMove:      rig.GuestMoveArgs,
	} {
		t.Run(kind, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindGuestRegister, rig.VM1Args)
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("zero"))
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
				outdated := definitionOfVM1(s)
				s.Must(kind, args)
				editInConflict(s, definitionOfVM1(s), outdated)

				refusal := s.Submit("kvm-a", api.KindGuestResolve, keepOfVM1("kvm-b")).Error
				require.Contains(t, refusal, "missing or outdated; specify --keep stored")
				s.Must(api.KindGuestResolve, keepOfVM1(api.KeepStored))
				s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
			})
		})
	}
}

// definitionsAroundASnapshot registers vm1, and returns its definitions before and after a snapshot.
func definitionsAroundASnapshot(s *rig.BackupSim) (outdated, current string) {
	s.AddGuest(1)
	s.Must(api.KindGuestRegister, rig.VM1Args)
	outdated = definitionOfVM1(s)
	s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	return outdated, definitionOfVM1(s)
}

func TestResolveRefusesAnOutdatedStoredDefinition(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		outdated, current := definitionsAroundASnapshot(s)
		editInConflict(s, outdated, current)

		refusal := s.Submit("kvm-a", api.KindGuestResolve, keepOfVM1(api.KeepStored)).Error
		require.Contains(t, refusal, "missing or outdated; specify --keep kvm-b")
		s.Must(api.KindGuestResolve, keepOfVM1("kvm-b"))
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
	})
}

func TestResolveWarnsIfEveryDefinitionIsOutdated(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		outdated, _ := definitionsAroundASnapshot(s)
		editInConflict(s, outdated, outdated)

		assert.Contains(t, s.Must(api.KindGuestResolve, keepOfVM1("kvm-b")).Outcome, "virtlvm snapshot repair vm1")
		s.Must(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: "vm1"})
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
		assert.Contains(t, definitionOfVM1(s), "<title>second</title>")
	})
}

func TestResolveRefusesAnEditThatItCannotCheck(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct{ old, edited, want string }{
		"unreadable volume":     {"/dev/vg_san/", "/dev/vg_two/", "cannot check volume vg_two/"},
		"unparsable definition": {"</devices>", "", "element <devices> closed by </domain>"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindGuestRegister, rig.VM1Args)
				current := definitionOfVM1(s)
				editInConflict(s, current, strings.Replace(current, tt.old, tt.edited, 1))
				failListingsOfVGTwo(t, s.Cluster)

				require.Contains(t, s.Submit("kvm-a", api.KindGuestResolve, keepOfVM1("kvm-b")).Error, tt.want)
				s.Must(api.KindGuestResolve, keepOfVM1(api.KeepStored))
			})
		})
	}
}
