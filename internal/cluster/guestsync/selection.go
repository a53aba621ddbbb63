package guestsync

import (
	"virtlvm/internal/base/rotation"
	"virtlvm/internal/cluster/record/registration"
)

// selection tells whether a scan reads a record that this host knows already.
type selection func(registration.Entry) bool

func everyRecord(registration.Entry) bool { return true }

// recordOf selects the guests with a name or a UUID.
func recordOf(guest string) selection {
	return func(e registration.Entry) bool { return e.UUID == guest || e.Name == guest }
}

// inRotation is for the periodic scan, which only catches lost announcements. It selects the guests that have last run on a host, and
// the share of a number of records whose turn it is.
func inRotation(host string, records, turn int) selection {
	return func(e registration.Entry) bool {
		return e.Guest.Run.Host.Name == host || rotation.IsDue(e.UUID, records, rotation.Guests, turn)
	}
}

// selected returns the guests of a VG whose records are selected, or have yet to be read.
func (r *Registry) selected(vg string, selects selection) (uuids []string) {
	for _, e := range r.Entries() {
		isUnread := e.Guest == nil || e.Err != nil
		if e.Volume.VG == vg && (isUnread || selects(e)) {
			uuids = append(uuids, e.UUID)
		}
	}
	return uuids
}
