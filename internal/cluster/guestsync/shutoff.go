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
	askCtx, cancel := context.WithTimeout(ctx, reasonTimeout)
	defer cancel()
	reason, askErr := r.Libvirt.ShutoffReason(askCtx, uuid)
	if reason != "" || ctx.Err() != nil {
		return reason, askErr
	}

	if reason := r.reasonInStatusFile(uuid); reason != "" {
		return reason, nil
	}
	return "", askErr
}

// reasonInStatusFile returns the reason that follows from the status file of a guest, or "" if that proves none.
func (r *Registry) reasonInStatusFile(uuid string) string {
	snapshot, err := r.Guests.Observe()
	if err != nil {
		return ""
	}
	status, listed := snapshot.ByUUID[uuid]
	if !listed || r.inTransition(uuid) {
		return ""
	}
	return unnoticedEnd(status)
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
