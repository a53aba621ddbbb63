package record

import (
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
)

// Expiries has the times at which snapshots expire. They are not in the tree, because release 0.6.0 refuses one with a new field.
// That release leaves the entry of a snapshot that it deletes, so an entry counts only for the snapshot of its own command.
type Expiries struct {
	Version   int               `json:"version"`
	Snapshots map[string]Expiry `json:"snapshots"` // by chain.Snapshot.Command
}

// Expiry is the end of one snapshot.
type Expiry struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// SnapshotExpiries is the section with a guest's Expiries.
var SnapshotExpiries = Section[Expiries]{
	Document: model.SectionSnapshotExpiry, What: "expiry of the snapshots", KeepsUnknown: true,
	New: func(Record) *Expiries {
		return &Expiries{Version: model.SectionSnapshotExpiry.Version, Snapshots: map[string]Expiry{}}
	},
	Empty: func(e *Expiries) bool { return len(e.Snapshots) == 0 },
}

// Of returns when a snapshot expires, or zero if it never does.
func (e Expiries) Of(snap chain.Snapshot) time.Time {
	stored := e.Snapshots[snap.Command]
	if stored.Name != snap.Name {
		return time.Time{}
	}
	return stored.At
}
