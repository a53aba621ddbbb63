package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/running"
)

// StartGrace is how long an allowed start may take to produce a QEMU, and how long a status file may outlive its QEMU,
// before the holds are released.
const StartGrace = 60 * time.Second

// arrivalGrace replaces it for the status file of an incoming migration, whose source may be paused until the release. libvirt
// leaves that file behind, and calls no hook, if QEMU dies just before the switchover.
const arrivalGrace = 3 * time.Second

// assessment is what a snapshot proves about the guest of a hold.
type assessment int

const (
	undecided assessment = iota
	guestRunning
	guestGone
)

// Sync updates holds from a new snapshot of the guests. only selects a guest by UUID, or all if empty.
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
			isSelected := only == "" || h.Owner == only
			if !model.IsGuest(h.Owner) || h.Phase == model.PhaseEnding || !isSelected {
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
				untagged := slices.Contains(tr.Layers.Pending(), h.Owner) && !tr.Signals.ShuttingDown.Load()
				if !untagged && !tr.retain(tx, h) {
					tx.Apply(hold.Release, h)
				}
			case undecided:
			}
		}
	})
	slices.SortFunc(back, func(a, b model.Hold) int { return strings.Compare(a.Owner, b.Owner) })
	tr.History.NotifyEnded(back, map[model.Grant]bool{}) // the destination may still hold its shared locks

	// The destination has recorded a later start, and a power failure would leave no end of the run here.
	for _, h := range slices.CompactFunc(slices.Clone(back), func(a, b model.Hold) bool { return a.Owner == b.Owner }) {
		if err := tr.Runs.Mark(h.Owner); err != nil {
			tr.Log.Warn("the copy that a failed migration has left on its destination may pass for the current one", "err", err)
		}
	}
}

// assess considers a guest gone only on evidence: its QEMU has exited, libvirt has ended the start, or the start never
// produced a QEMU.
func (tr *Tracker) assess(h model.Hold, r *guestRecord, snap running.Snapshot) assessment {
	if tr.Signals.ShuttingDown.Load() && snap.Liveness(h.Owner, h.Guest) == running.Gone {
		return guestGone // libvirt has exited and calls no more hooks
	}
	if hold.StateOf(h) == hold.IncomingReserved && snap.Liveness(h.Owner, h.Guest) == running.Gone {
		if h.Attempt.AnsweredMillis == 0 {
			return guestGone // the daemon died before the verdict
		}
		// A release hook in this state belongs to a refused ordinary start. migration.Destination queries the source
		// instead.
		return undecided
	}
	_, listed := snap.ByUUID[h.Owner]
	switch snap.Liveness(h.Owner, h.Guest) {
	case running.Alive:
		return guestRunning
	case running.Unknown:
		return undecided
	case running.Gone:
	}
	if tr.Now().Sub(r.stoppedAt) < StartGrace {
		return undecided
	}
	answered := h.Attempt.AnsweredMillis
	if answered > 0 && r.releasedAt >= answered {
		return guestGone
	}
	if listed { // only the status file remains: libvirtd is down, or about to call the hook
		r.exitedAt = cmp.Or(r.exitedAt, tr.Now())
		grace := StartGrace
		if h.Phase == model.PhaseIncoming {
			grace = arrivalGrace
		}
		if tr.Now().Sub(r.exitedAt) > grace {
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

// retain keeps the exclusive lock of a stopped guest if retention is configured and possible, and reports whether it
// did.
func (tr *Tracker) retain(tx *hold.Tx, h model.Hold) bool {
	hostRetains := tr.Settings().Retain && tr.Locks.For(h.VG()).Capabilities().Retention && !tr.Signals.ShuttingDown.Load()
	isOwnDisk := hold.StateOf(h) == hold.Active && h.Role == model.RoleWritable && h.Mode == model.ModeEX
	if !hostRetains || !isOwnDisk {
		return false
	}
	tx.Retain(h)
	tr.Log.Info("retained a volume of a stopped guest", "guest", h.Guest, "volume", h.Name)
	return true
}

// Abandon releases the holds of a start that will not take place.
func (tr *Tracker) Abandon(ctx context.Context, uuid string) {
	tr.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == uuid && !h.Attempt.Seen })
	tr.Reconciler.ReconcileOwner(ctx, uuid)
}
