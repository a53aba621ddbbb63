package migration

import (
	"context"
	"fmt"
	"maps"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/running"
)

// libvirt calls no hook on the destination if it gives up a migration between the hooks migrate and prepare. This file releases
// what such an attempt, or an earlier run of the guest, has left there.

// awaitEnded waits for the release of a guest's earlier holds, after a migration in the other direction or a failed
// attempt.
func (dst *Destination) awaitEnded(ctx context.Context, t activation.Request) error {
	for end := dst.Now().Add(settleTimeout); ; {
		dst.Tracker.Sync(ctx, t.Owner)
		dst.endGone(ctx, t.Owner)
		dst.endUnprepared(ctx, t.Owner)
		dst.checkIncoming(ctx, t.Owner)
		dst.Reconciler.ReconcileOwner(ctx, t.Owner)
		left := dst.Holds.HoldsBy(t.Owner)
		if len(left) == 0 {
			return nil
		}
		if !dst.Retry(ctx, end, time.Second) {
			return api.Errorf(api.KindInUse, "%s still has an earlier hold (%s) on this host; see %s and try again",
				left[0].Name, left[0].Phase, api.Advise("virtlvm status"))
		}
	}
}

// endGone releases the holds of a guest whose QEMU has exited. Tracker.Sync skips them during the current decision.
func (dst *Destination) endGone(ctx context.Context, uuid string) {
	snap, err := dst.Guests.Observe()
	if err != nil || snap.Liveness(uuid, "") != running.Gone {
		return
	}
	if !dst.Tracker.Stopping(uuid) {
		dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == uuid && h.Attempt.Seen })
	}
}

// endUnprepared releases the holds of an earlier migrate hook without a prepare hook. libvirt calls them in sequence,
// so that migration was abandoned.
func (dst *Destination) endUnprepared(ctx context.Context, uuid string) {
	if snap, err := dst.Guests.Observe(); err != nil || snap.Liveness(uuid, "") != running.Gone {
		return
	}
	dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == uuid && hold.StateOf(h) == hold.IncomingReserved
	})
}

// incomingTimeout is how long reserved holds await the prepare hook after the source's last confirmation.
const incomingTimeout = 60 * time.Second

// checkIncoming releases reserved holds if the source reports the end of the migration or stays unreachable.
func (dst *Destination) checkIncoming(ctx context.Context, uuid string) {
	var held *model.Hold
	for h := range dst.Holds.All() {
		if h.Owner == uuid && hold.StateOf(h) == hold.IncomingReserved && h.Attempt.AnsweredMillis > 0 {
			held = &h
		}
	}
	if held == nil {
		return
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	answer, err := dst.askGrant(short, uuid, held.Grant, false)
	if err == nil && answer.Good {
		dst.setConfirmed(uuid)
		return
	}
	if err != nil && dst.UptimeMillis()-max(held.Attempt.AnsweredMillis, dst.confirmedAt(uuid)) < incomingTimeout.Milliseconds() {
		return
	}
	// A daemon that has restarted may not know of the prepare hook, and a migration that has succeeded has ended too.
	if snap, err := dst.Guests.Observe(); err != nil || snap.Liveness(uuid, held.Guest) != running.Gone {
		return
	}
	dst.Log.Info("released the volumes of an abandoned migration",
		"guest", held.Guest, "from", held.Grant.Peer, "source_reason", answer.Reason, "err", err)
	why := "libvirt did not continue the migration: " + answer.Reason
	if err != nil {
		why = fmt.Sprintf("libvirt did not continue the migration: %v", err)
	}
	dst.History.AddStep(ctx, uuid, model.StepFailed, why)
	dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == uuid && h.Grant == held.Grant && hold.StateOf(h) == hold.IncomingReserved
	})
	dst.Signals.Kick()
}

func (dst *Destination) setConfirmed(uuid string) {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	dst.confirmed[uuid] = dst.UptimeMillis()
}

func (dst *Destination) confirmedAt(uuid string) int64 {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	return dst.confirmed[uuid]
}

// pruneConfirmed drops the confirmations of guests that are no longer incoming.
func (dst *Destination) pruneConfirmed(incoming map[string]bool) {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	maps.DeleteFunc(dst.confirmed, func(uuid string, _ int64) bool { return !incoming[uuid] })
}
