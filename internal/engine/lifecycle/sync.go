package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

// StartGrace is how long a start that was answered may take to become a QEMU, and a QEMU
// that is gone may keep its status file, before the hold ends by itself.
const StartGrace = 60 * time.Second

// assessment is what becomes of a hold after a look at the guests.
type assessment int

const (
	undecided    assessment = iota
	guestRunning            // its QEMU runs
	guestGone               // its guest is gone
)

// Sync looks which guests run and ends the holds of those that do not; only: one
// guest's uuid, or "" for all.
func (tr *Tracker) Sync(ctx context.Context, only string) {
	s, err := tr.Snapshot()
	if err != nil {
		return // unknown is never gone
	}
	tr.syncWith(ctx, s, only)
}

func (tr *Tracker) syncWith(ctx context.Context, s Snapshot, only string) {
	var back []model.Hold
	tr.Holds.Commit(ctx, func(tx *hold.Tx) {
		for h := range tx.All() {
			if !model.IsGuest(h.Owner) || h.Phase == model.PhaseEnding || only != "" && h.Owner != only {
				continue
			}
			r := tr.recordOf(tx.Set, h.Owner)
			if r.deciding || r.newerThan(s) {
				continue
			}
			switch tr.assess(h, r, s.Snapshot) {
			case guestRunning:
				r.exitedAt = time.Time{}
				if h = tx.Apply(hold.Observe, h); handoff.MigrationOver(h, s.ByUUID[h.Owner]) {
					if hold.StateOf(h) == hold.MigratingOut {
						back = append(back, h)
					}
					tx.Apply(hold.EndMigration, h)
				}
			case guestGone:
				if !tr.retain(tx, h) {
					tx.Apply(hold.Release, h)
				}
			case undecided:
			}
		}
	})
	slices.SortFunc(back, func(a, b model.Hold) int { return strings.Compare(a.Owner, b.Owner) })
	tr.History.NotifyEnded(back, map[model.Grant]bool{}) // the destination may still have its share
}

// assess must be called with tr.mu held. A hold ends only on evidence: its QEMU was there
// and is gone, its start was ended by libvirt or never became a QEMU.
func (tr *Tracker) assess(h model.Hold, r *guestRecord, snap guests.Snapshot) assessment {
	if tr.Signals.ShuttingDown.Load() && snap.Liveness(h.Owner, h.Guest) == guests.Gone {
		return guestGone // libvirt has ended: no call for it comes any more
	}
	if hold.StateOf(h) == hold.IncomingReserved && snap.Liveness(h.Owner, h.Guest) == guests.Gone {
		if h.Attempt.AnsweredMillis == 0 {
			return guestGone // the daemon died before the verdict
		}
		// Its migration has only called `migrate`. A `release` now is that of a plain start
		// which was refused meanwhile; checkIncoming asks the source how it stands.
		return undecided
	}
	_, listed := snap.ByUUID[h.Owner]
	switch snap.Liveness(h.Owner, h.Guest) {
	case guests.Alive:
		return guestRunning
	case guests.Unknown:
		return undecided
	case guests.Gone:
	}
	if tr.Now().Sub(r.stoppedAt) < StartGrace {
		return undecided
	}
	answered := h.Attempt.AnsweredMillis
	if answered > 0 && r.releasedAt >= answered {
		return guestGone
	}
	if listed { // QEMU gone, status file not: libvirtd is down, or about to call us
		r.exitedAt = cmp.Or(r.exitedAt, tr.Now())
		if tr.Now().Sub(r.exitedAt) > StartGrace {
			return guestGone
		}
		return undecided
	}
	switch {
	case h.Attempt.Seen, answered == 0: // gone, or the daemon died before the verdict
		return guestGone
	case h.Attempt.LibvirtdPID != 0 && h.Attempt.LibvirtdStart != 0 && !tr.Alive(h.Attempt.LibvirtdPID, h.Attempt.LibvirtdStart):
		return guestGone
	case answered > 0 && tr.UptimeMillis()-answered > StartGrace.Milliseconds():
		return guestGone
	}
	return undecided
}

// retain turns the hold of a guest that has ended into one for nobody, where the
// configuration says so, the guest has run with the volume exclusively here and the host
// stays up; false: the hold ends. A claim is not kept for nobody. It must be called with tr.mu held.
func (tr *Tracker) retain(tx *hold.Tx, h model.Hold) bool {
	vg := h.VG()
	if !tr.Settings().Retain || tr.Scope.Claimed(vg) || tr.Signals.ShuttingDown.Load() || hold.StateOf(h) != hold.Active || h.Role != model.RoleWritable || h.Mode != model.ModeEX {
		return false
	}
	tx.Retain(h)
	tr.Log.Info("retained a volume of a guest that has ended", "guest", h.Guest, "volume", h.Name)
	return true
}

// Abandon ends the holds of a start whose verdict nobody received.
func (tr *Tracker) Abandon(ctx context.Context, uuid string) {
	tr.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == uuid && !h.Attempt.Seen })
	tr.Reconciler.ReconcileOwner(ctx, uuid)
}
