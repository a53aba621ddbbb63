package guestsync

import (
	"hash/crc32"

	"virtlvm/internal/cluster/record/registration"
)

// recordsPerScan is about the most records of other hosts' guests that a periodic scan reads. It only catches lost announcements.
const recordsPerScan = 1000

// selection tells whether a scan reads a record that this host knows already.
type selection func(registration.Entry) bool

func everyRecord(registration.Entry) bool { return true }

// recordOf selects the guests with a name or a UUID.
func recordOf(guest string) selection {
	return func(e registration.Entry) bool { return e.UUID == guest || e.Name == guest }
}

// inRotation selects the guests that have last run on a host, and the share of a number of records whose turn it is.
func inRotation(host string, records, turn int) selection {
	shares := max(1, (records+recordsPerScan-1)/recordsPerScan)
	return func(e registration.Entry) bool {
		return e.Guest.Run.Host.Name == host || int(crc32.ChecksumIEEE([]byte(e.UUID)))%shares == turn%shares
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
