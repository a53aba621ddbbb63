package guestsync

import (
	"context"

	"virtlvm/internal/cluster/record/registration"
)

// BeginReboot announces that the guest's next shutdown on this host is neither a stop nor a failure. The guest remains
// wanted, but other hosts restart it only if this one fails.
func (r *Registry) BeginReboot(uuid string) error {
	if r.notes.get(uuid).VG == "" { // it is not registered
		return nil
	}
	return r.notes.update(uuid, func(n *note) { n.Rebooting = n.Serial + 1 })
}

// EndReboot undoes BeginReboot. If the guest has not started again, its run ends for the given reason.
func (r *Registry) EndReboot(ctx context.Context, uuid, reason string) error {
	if r.notes.get(uuid).VG == "" {
		return nil
	}
	err := r.notes.update(uuid, func(n *note) {
		if n.Rebooting = 0; n.End != nil && n.End.Reason == registration.EndRebooting {
			ended := *n.End
			ended.Reason, n.End = reason, &ended
		}
	})
	r.reread(ctx, uuid)
	rebooting := func(g *registration.Guest) bool {
		return g != nil && g.Run.End == registration.EndRebooting && g.Run.Host.Name == r.engine.Host
	}
	if err != nil || !rebooting(r.memory(uuid).entry.Guest) {
		return err
	}
	return r.Change(ctx, uuid, func(g *registration.Guest) error {
		if rebooting(g) {
			g.Run.Close(reason)
		}
		return nil
	})
}
