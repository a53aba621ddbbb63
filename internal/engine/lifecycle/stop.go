package lifecycle

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// The end of a guest. libvirt calls the hook stopped when QEMU has exited, and release when it no longer accesses the disks. It
// also calls both after a refused start. They never fail, and are only hints: Tracker ends a hold once it has observed that
// the guest is gone, and a pass does the same without them.

// handleEvent handles a call that cannot be refused.
func (hk *Hooks) handleEvent(ctx context.Context, call api.HookCall) {
	uuid := call.UUID
	if uuid == "" {
		uuid = hk.uuidOf(call.Guest)
	}
	if uuid == "" {
		hk.Signals.Kick()
		return
	}

	hk.Tracker.recordCall(uuid)
	switch call.Op {
	case api.OpStopped:
		hk.stopped(uuid, call)
	case api.OpRelease:
		hk.release(ctx, uuid, call)
	default:
		hk.Signals.Kick()
	}
}

// stopped notes the last disks of a guest, and keeps its volumes for the release hook.
func (hk *Hooks) stopped(uuid string, call api.HookCall) {
	if call.Stamp.BootID != hk.BootID { // spooled before a reboot, which has ended the holds
		hk.Signals.Kick()
		return
	}
	hk.noteLastDisks(uuid, call)
	if call.Spooled { // libvirt has long finished
		hk.noteReleased(uuid, call)
		hk.Signals.Kick()
		return
	}

	hk.markEnd(uuid)
	// libvirt still restores the ownership of the disks.
	hk.Tracker.update(uuid, func(r *guestRecord) { r.stoppedAt = hk.Now() })
}

// release records the end of a run while the volumes are still locked, and then frees them.
func (hk *Hooks) release(ctx context.Context, uuid string, call api.HookCall) {
	hk.Migrations.Ended(ctx, uuid) // first, because the source of a failed migration is paused
	hk.Memory.Ended(ctx, uuid, call)
	reason := hk.closeRun(ctx, uuid, call)
	hk.Registry.Releasing(call)
	hk.Registry.Ended(context.WithoutCancel(ctx), uuid, reason, call.Spooled)

	switch {
	case call.Stamp.BootID != hk.BootID:
		hk.Signals.Kick()
	case call.Spooled: // nobody waits, so a pass frees the volumes
		hk.noteReleased(uuid, call)
		hk.Signals.Kick()
	default:
		hk.releaseVolumes(ctx, uuid, call)
	}
}

// releaseVolumes frees the volumes of a stopped guest before virsh returns. It continues even if the hook exits.
func (hk *Hooks) releaseVolumes(ctx context.Context, uuid string, call api.HookCall) {
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), 2*StartGrace)
	defer done()

	// These steps need the volumes. Until noteReleased, a pass takes the guest for stopping and leaves them active,
	// for at most StartGrace.
	_ = hk.Tracker.Layers.Flush(ctx, uuid) // reported, and retried by the next pass
	hk.Adopter.Links.Stopped(ctx, uuid)
	reason := hk.Memory.ReasonOf(call)
	if last, err := domain.Parse(call.XML); err == nil {
		hk.Bitmaps.Ended(ctx, last, reason)
	}
	if reason == "from snapshot" {
		go hk.releaseAfterRevert(context.WithoutCancel(ctx), uuid, call)
		return
	}

	hk.noteReleased(uuid, call)
	hk.Tracker.Sync(ctx, uuid)
	if len(hk.Holds.VGs(uuid)) > 1 {
		hk.Signals.Kick() // if one VG is slow, the workers release the others
	}
	// An orphaned command could still activate a volume until the engine is ready.
	if hk.Signals.AwaitReady(ctx) == nil {
		hk.Reconciler.ReconcileOwner(ctx, uuid)
	}
	if hk.History.InProgress(uuid) {
		hk.Signals.Kick()
	}
	hk.Registry.Released(ctx, call)
}

// releaseAfterRevert keeps the volumes for the qemu-img with which libvirt continues a revert after the hook. It must not run
// within the hook, because it waits for libvirt.
func (hk *Hooks) releaseAfterRevert(ctx context.Context, uuid string, call api.HookCall) {
	_ = hk.Adopter.AwaitOperation(ctx, uuid) //nolint:errcheck // libvirt reports a stopped guest only after the revert
	hk.noteReleased(uuid, call)
	hk.Signals.Kick()
}

// noteReleased records the evidence on which Tracker ends the holds of a guest.
func (hk *Hooks) noteReleased(uuid string, call api.HookCall) {
	hk.Tracker.update(uuid, func(r *guestRecord) {
		r.releasedAt = max(r.releasedAt, call.Stamp.UptimeMillis)
		r.stoppedAt = time.Time{}
		r.unmanaged = nil
	})
}

// noteLastDisks catches a snapshot or pivot that no pass has seen before the guest stopped.
func (hk *Hooks) noteLastDisks(uuid string, call api.HookCall) {
	live, err := domain.Parse(call.XML)
	switch {
	case err != nil: // a spooled call has no XML
		hk.Tracker.Layers.Ending(uuid, nil)
	case !hk.Tracker.guest(uuid).refused: // libvirt also calls the hook after a refusal, with disks that never ran
		hk.Tracker.Layers.Ending(uuid, live)
	}
}

// uuidOf finds a guest's UUID in its holds, for an event without readable XML.
func (hk *Hooks) uuidOf(guest string) string {
	for h := range hk.Holds.All() {
		if h.Guest == guest && model.IsGuest(h.Owner) {
			return h.Owner
		}
	}
	return ""
}
