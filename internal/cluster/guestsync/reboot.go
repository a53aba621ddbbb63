package guestsync

import (
	"context"

	"virtlvm/internal/cluster/record/registration"
)

// BeginReboot announces that the guest's next shutdown on this host is neither a stop nor a failure. The guest remains
// wanted, but other hosts restart it only if this one fails.
func (r *Registry) BeginReboot(uuid string) error {
	if !r.notes.has(uuid) { // it is not registered
		return nil
	}
	return r.notes.update(uuid, func(n *note) { n.Rebooting = n.Serial + 1 })
}

// EndReboot undoes BeginReboot. If the guest has not started again, its run ends for the given reason.
func (r *Registry) EndReboot(ctx context.Context, uuid, reason string) error {
	if !r.notes.has(uuid) {
		return nil
	}

	noteErr := r.notes.update(uuid, func(n *note) {
		n.Rebooting = 0
		if n.End != nil && n.End.Reason == registration.EndRebooting {
			ended := *n.End // others may be reading the original
			ended.Reason = reason
			n.End = &ended
		}
	})
	r.reread(ctx, uuid)
	if noteErr != nil {
		return noteErr
	}

	if !r.isRebootingHere(r.memory(uuid).entry.Guest) {
		return nil
	}
	return r.Change(ctx, uuid, func(guest *registration.Guest) error {
		if r.isRebootingHere(guest) {
			guest.Run.Close(reason)
		}
		return nil
	})
}

// isRebootingHere reports whether the record, which may be nil, says that this host is about to start the guest again.
func (r *Registry) isRebootingHere(guest *registration.Guest) bool {
	return guest != nil && guest.Run.End == registration.EndRebooting && guest.Run.Host.Name == r.engine.Host
}
