package statesync

import (
	"errors"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// peerTimeout bounds the wait for the state of another host, or for a lock that a failed host may hold.
const peerTimeout = 10 * time.Second

// recent is the age up to which a handover trusts the host table, to save its query.
const recent = 90 * time.Second

// RenewingOthers returns the other hosts in a table that renew their leases, or may do so.
func RenewingOthers(table map[int]lease.Host) []string {
	var names []string
	for _, host := range table {
		mayRenew := host.State != model.HostDead && host.State != model.HostFail
		if mayRenew && !host.Self && host.Name != "" {
			names = append(names, host.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ReasonsOf returns why each host has missed a change.
func ReasonsOf(missing hosts.Missing) map[string]error {
	reasons := map[string]error{}
	for _, m := range missing {
		reasons[m.Host] = errors.New(executor.PeerMessage(m.Err))
	}
	return reasons
}

// RemembersHolder reports whether a volume has a lock of its own, of a type that tells its last holder.
func (s *States) RemembersHolder(volume model.Volume) bool {
	_, hasHistory := s.engine.Locks.For(volume.VG).(locking.OwnerHistory)
	return hasHistory && volume.HasLock() && volume.LockLV == volume.ID.LV
}
