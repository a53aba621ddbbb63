package guestsync

import (
	"context"
	"time"

	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
)

// reasonTimeout bounds the wait for a libvirt that may hang.
const reasonTimeout = 15 * time.Second

// shutoffReason returns why a guest has ended, or "" while that is open. The guest has neither a QEMU nor holds, so libvirt has
// had a minute to notice. If it does not say, the status file that it has left decides.
func (r *Registry) shutoffReason(ctx context.Context, uuid string) (string, error) {
	asking, cancel := context.WithTimeout(ctx, reasonTimeout)
	defer cancel()
	reason, err := r.Libvirt.ShutoffReason(asking, uuid)
	if reason != "" || ctx.Err() != nil {
		return reason, err
	}
	now, unread := r.Guests.Observe()
	left, listed := now.ByUUID[uuid]
	if unread != nil || !listed || r.inTransition(uuid) {
		return "", err
	}
	if reason = unnoticedEnd(left); reason == "" {
		return "", err
	}
	return reason, nil
}

// unnoticedEnd interprets the status file of a QEMU that has gone. QEMU outlives the power-off of its guest until libvirt
// ends it, so an exit that libvirt has not begun is a crash.
func unnoticedEnd(g running.Guest) string {
	switch {
	case g.State == "shutdown", g.Job.Type == "destroy":
		return registration.EndShutdown
	case g.State == "running", g.Job.Async == "none":
		return registration.EndCrashed
	}
	return "" // a migration or a save may have succeeded
}
