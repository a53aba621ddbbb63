package snapshot

import (
	"slices"

	"virtlvm/internal/command/shared/refuse"
)

// revertSubjects identifies what the plan of a revert has shown. Names do not, because another host can delete a snapshot and
// reuse its name, or take a new one, before the command has the guest's record.
type revertSubjects struct {
	// Creator is the command that created the snapshot.
	Creator string `json:"creator"`
	// Changes are the UUIDs of the layers that are in no snapshot.
	Changes []string `json:"changes,omitempty"`
}

// revertSubjects returns nil while an interrupted operation leaves them open.
func (s *subject) revertSubjects(name string) *revertSubjects {
	snap := s.Find(name)
	if snap == nil || s.Pending != nil {
		return nil
	}
	subjects := &revertSubjects{Creator: snap.Command}
	for _, path := range s.Changes() {
		subjects.Changes = append(subjects.Changes, s.Layers[path].ID.LV)
	}
	return subjects
}

// checkSnapshot refuses another snapshot than the planned one.
func (planned *revertSubjects) checkSnapshot(guest *subject, name string) error {
	if planned == nil {
		return nil
	}
	if snap := guest.Find(name); snap != nil && snap.Command != planned.Creator {
		return refuse.InUse("snapshot %q of guest %s was replaced after the command was submitted; repeat the command", name, guest.Guest)
	}
	return nil
}

// checkChanges refuses to discard other layers than the planned ones.
func (planned *revertSubjects) checkChanges(guest *subject, name string) error {
	now := guest.revertSubjects(name)
	if planned == nil || now == nil || slices.Equal(now.Changes, planned.Changes) {
		return nil
	}
	return refuse.InUse("the snapshots or disks of guest %s have changed since the revert was confirmed; repeat the command", guest.Guest)
}
