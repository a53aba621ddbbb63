package guestsync

import (
	"virtlvm/internal/libvirt/running"
)

// observe returns a snapshot that is valid for one guest. Most registered guests run on other hosts.
func (r *Registry) observe(uuid string) (running.Snapshot, error) {
	if r.Absent != nil && r.Absent(uuid) {
		return running.Snapshot{}, nil
	}
	return r.Guests.ObserveGuest("", uuid)
}

// liveness reports whether a guest has a QEMU on this host. It is Unknown if that cannot be observed.
func (r *Registry) liveness(uuid string) running.Liveness {
	snapshot, err := r.observe(uuid)
	if err != nil {
		return running.Unknown
	}
	return snapshot.Liveness(uuid, "")
}

// inTransition reports whether a guest that was not running has a QEMU or holds volumes now.
func (r *Registry) inTransition(uuid string) bool {
	return r.liveness(uuid) != running.Gone || len(r.engine.Holds.HoldsBy(uuid)) > 0
}
