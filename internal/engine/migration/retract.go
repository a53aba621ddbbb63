package migration

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// An announcement says that the destination may run, not that it has. The destination retracts it once its QEMU has ended, if its
// gate has refused the first resume or has seen it fail. A source that misses the retraction gets it with its next query.

var callRetract = api.PeerCall[announcement, api.None]{Path: "/v1/peer/handoff-retract", MaxBody: api.MaxSmallRequest}

// retractTimeout bounds the delay of the release hook, during which the source is paused.
const retractTimeout = 2 * time.Second

// Ended follows the release hook of any guest. libvirt reports the failure of a migration to its source afterwards.
func (dst *Destination) Ended(ctx context.Context, uuid string) {
	state, err := dst.Gate.Read(uuid)
	if err != nil || !state.Arrival.NeverRan() || !state.Arrival.Announced {
		return // settleGate reports what is unreadable
	}
	snap, err := dst.Guests.Observe()
	if err != nil || snap.Liveness(uuid, "") != running.Gone {
		return
	}
	if err := dst.retract(ctx, uuid, state.Arrival); err != nil {
		dst.Log.Warn("cannot retract the takeover of a guest that has not run; its source stays paused until it reaches this host",
			"guest", uuid, "from", state.Arrival.Peer, "err", err)
	}
}

// retract tells the source, or else removes the mark. A source that has not seen the mark yet then decides by the leases.
func (dst *Destination) retract(ctx context.Context, uuid string, a *gate.Arrival) error {
	calling, cancel := context.WithTimeout(ctx, retractTimeout)
	defer cancel()
	err := callRetract.Send(calling, dst.Remote.Idempotent(), a.Peer, announcement{UUID: uuid, Grant: a.Grant})
	if err != nil {
		if unremoved := dst.RemoveMark(ctx, a.Mark); unremoved != nil {
			return errors.Join(err, unremoved)
		}
	}
	return dst.Gate.UpdateArrival(uuid, func(a *gate.Arrival) { a.Announced = false })
}

func (src *Source) noteRetraction(_ context.Context, peer string, a announcement) (api.None, error) {
	_, err := storeRetraction(src.Gate, peer, a)
	return api.None{}, err
}

// storeRetraction reports whether a retraction applies to the guest's last migration from this host.
func storeRetraction(store gate.Store, peer string, a announcement) (applies bool, _ error) {
	_, err := store.Update(a.UUID, func(s *gate.State) {
		applies = a.concerns(s.Departure, peer) && s.Departure.Retract()
	})
	return applies && err == nil, err
}

// learnRetraction stores the retraction in a destination's answer, and reports whether it has one that applies.
func (mo *Monitor) learnRetraction(h model.Hold, there api.GuestAnswer) bool {
	if there.RetractedGrant == "" {
		return false
	}
	applies, err := storeRetraction(mo.Gate, h.Grant.Peer, announcement{UUID: h.Owner, Grant: there.RetractedGrant})
	if err != nil {
		mo.Log.Warn("cannot record that the destination of a migration never ran; will retry", "guest", h.Guest, "err", err)
	}
	return applies
}

// unmarkStale gives a stale source its grant back after a retraction, so that its migration can end.
func (mo *Monitor) unmarkStale(ctx context.Context, h model.Hold, d *gate.OutgoingMigration) {
	if mo.regrant(ctx, h, model.Grant{ID: d.Grant, Peer: d.Peer}, mo.History.AttemptOf(h.Owner)) {
		mo.Health.Set(topicStaleSource+h.Owner, nil)
	}
	mo.Signals.Kick()
}

func retracted(d *gate.OutgoingMigration) bool { return d != nil && d.Retracted }

// needsUnmarking reports whether a source was taken for stale before its destination retracted.
func needsUnmarking(h model.Hold, d *gate.OutgoingMigration) bool {
	return retracted(d) && handoff.Stale(h)
}
