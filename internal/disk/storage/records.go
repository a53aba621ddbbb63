package storage

import (
	"fmt"
	"slices"

	"virtlvm/internal/api"
)

// Records is what the guest records on the shared storage say about a volume. Unlike the definitions on a host, they
// can be read while that host is down.
type Records struct {
	// Registered are the uses by the definitions of registered guests, including conflicting edits.
	Registered []api.VolumeUse
	// Layer is the guest whose snapshots consist of the volume, if any.
	Layer string
	// UnusedBy is the guest whose snapshots have dropped the volume, but have not removed it yet.
	UnusedBy string
	// Snapshots are the names of the snapshots of that guest, if its record is readable.
	Snapshots []string
	// InSnapshot is set if a snapshot reads the volume, or if the record that could tell is unreadable.
	InSnapshot bool
	// Snapshot and SnapshotGuest identify a snapshot whose definition names the volume without containing its data.
	Snapshot, SnapshotGuest string
	// Protected lists the UUIDs of all guests with delete protection.
	Protected []string
	// Err says why the other fields may lack something.
	Err error
}

// UnusedBy returns Records.UnusedBy.
func (v Volume) UnusedBy() string { return v.records().UnusedBy }

func (v Volume) records() Records {
	if v.Records == nil {
		return Records{}
	}
	return v.Records()
}

func registeredAs(parts ...api.Part) func(Volume) string {
	return func(v Volume) string { return usedAs(parts...)(Volume{Uses: v.records().Registered}) }
}

// savedAccordingToRecord covers the image on a host that is down.
func savedAccordingToRecord(v Volume) string {
	for _, u := range v.records().Registered {
		if u.Saved && u.Part != api.PartUnreadableChain {
			return Describe(u) + " and has a managed-save image"
		}
	}
	return ""
}

func inSnapshot(v Volume) string {
	r := v.records()
	return when(r.Snapshot != "", "is in the definition that snapshot %s of guest %s restores", r.Snapshot, r.SnapshotGuest)
}

func unreadableRecord(v Volume) string {
	if err := v.records().Err; err != nil {
		return fmt.Sprintf("may be used by a guest whose record is unreadable (%v)", err)
	}
	return ""
}

func ofProtectedGuest(v Volume) string {
	if v.Records == nil {
		return ""
	}
	records := v.Records()
	for _, u := range slices.Concat(v.Uses, records.Registered) {
		if u.Problem == "" && slices.Contains(records.Protected, u.UUID) {
			return "belongs to guest " + u.Guest + ", which has delete protection"
		}
	}
	return ""
}
