package lifecycle

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
)

// Tracker follows each guest from start to release and ends the holds of guests that are gone.
type Tracker struct {
	TrackerDeps

	expected sync.Map // see Adopter.ExpectImage

	// The state mutex of Holds guards these fields.
	records  map[string]*guestRecord // by UUID
	sequence uint64                  // number of the latest hook call or snapshot
	pruned   uint64                  // highest lastCall of any dropped record
}

// TrackerDeps lists the dependencies of Tracker.
type TrackerDeps struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Health     *health.Board
	Locks      *locking.Locks
	History    *handoff.History
	Reconciler *activation.Reconciler
	Layers     *layers.Guard
	Guests     env.Guests
	Runs       running.Runs
	Alive      func(pid int, start uint64) bool
}

// NewTracker returns an initialized Tracker.
func NewTracker(d TrackerDeps) *Tracker {
	return &Tracker{TrackerDeps: d, records: map[string]*guestRecord{}}
}

// guestRecord is all that the engine remembers of a guest besides its holds. The state mutex guards it, so that it
// is consistent with them.
type guestRecord struct {
	admissions
	lastCall   uint64        // sequence number of the latest hook call
	calledAt   time.Time     // time of that call
	startLock  chan struct{} // serializes starts
	starts     int           // calls that hold or await startLock
	deciding   bool          // a start is being decided
	refused    bool          // the latest verdict was a refusal
	stoppedAt  time.Time     // set between the stopped and release hooks
	releasedAt int64         // uptime of the latest release hook, in ms
	exitedAt   time.Time     // when the status file was first found without its QEMU
	unmanaged  []string      // volumes that the prepare hook found to be unmanaged
	adopted    *string       // disksKey at the last adoption
	adoptedAt  uint64        // sequence number of the snapshot that the holds reflect
	recheck    bool          // a full pass requests adoption even if the disks are unchanged
	worker     string        // key of the worker that is adopting the guest
	status     Document
}

// newerThan reports whether a hook call has made a snapshot obsolete for this guest.
func (r *guestRecord) newerThan(s Snapshot) bool { return r.lastCall > s.sequence }

// recordOf returns the record of a guest, creating it if necessary. The Set proves that the state mutex is held.
func (tr *Tracker) recordOf(_ hold.Set, uuid string) *guestRecord {
	if tr.records[uuid] == nil {
		tr.records[uuid] = &guestRecord{lastCall: tr.pruned, startLock: make(chan struct{}, 1)}
	}
	return tr.records[uuid]
}

func (tr *Tracker) update(uuid string, change func(*guestRecord)) {
	tr.Holds.View(func(holds hold.Set) { change(tr.recordOf(holds, uuid)) })
}

// guest returns a copy of a guest's record.
func (tr *Tracker) guest(uuid string) (record guestRecord) {
	tr.update(uuid, func(r *guestRecord) { record = *r })
	return record
}

// Stopping reports whether a guest is between its stopped and release hooks, when libvirt still accesses its disks.
func (tr *Tracker) Stopping(uuid string) bool { return !tr.guest(uuid).stoppedAt.IsZero() }

// InTransition reports whether a start, stop or release is in progress whose end only polling may detect.
func (tr *Tracker) InTransition() (busy bool) {
	tr.Holds.View(func(holds hold.Set) {
		for _, r := range tr.records {
			isStopping := !r.stoppedAt.IsZero() || !r.exitedAt.IsZero() || r.unconcluded
			busy = busy || isStopping
		}
		for h := range holds.All() {
			isStarting := model.IsGuest(h.Owner) && !h.Attempt.Seen
			busy = busy || isStarting || h.Phase == model.PhaseEnding
		}
	})
	return busy
}

// Snapshot is an observation of the guests. A later hook call invalidates it for that guest.
type Snapshot struct {
	running.Snapshot
	sequence uint64
}

// Snapshot observes the guests.
func (tr *Tracker) Snapshot() (Snapshot, error) {
	var sequence uint64
	tr.Holds.View(func(hold.Set) {
		tr.sequence++
		sequence = tr.sequence
	})
	snap, err := tr.Guests.Observe()
	tr.Health.Set("guests", alarm.Unobserved.If(err, alarm.About{}))
	return Snapshot{snap, sequence}, err
}

// recordCall invalidates earlier snapshots for a guest.
func (tr *Tracker) recordCall(uuid string) {
	tr.update(uuid, func(r *guestRecord) {
		tr.sequence++
		r.lastCall, r.calledAt = tr.sequence, tr.Now()
	})
}

// Prune drops the records of guests that have no status file, no holds and no start or stop in progress.
func (tr *Tracker) Prune(s Snapshot) {
	tr.Holds.View(func(holds hold.Set) {
		owners := map[string]bool{}
		for h := range holds.All() {
			owners[h.Owner] = true
		}
		for uuid, r := range tr.records {
			if tr.Now().Sub(r.stoppedAt) > StartGrace {
				r.stoppedAt = time.Time{}
			}
			if !owners[uuid] {
				r.exitedAt = time.Time{}
			}
			if _, listed := s.ByUUID[uuid]; listed {
				continue
			}
			r.adopted, r.status = nil, Document{}
			if !r.newerThan(s) {
				r.forgetImages()
			}
			starting := r.starts > 0 || (len(r.unmanaged) > 0 && tr.Now().Sub(r.calledAt) < StartGrace)
			inTransition := starting || !r.stoppedAt.IsZero()
			if !owners[uuid] && !inTransition && !r.newerThan(s) {
				tr.pruned = max(tr.pruned, r.lastCall)
				delete(tr.records, uuid)
			}
		}
	})
}

// lockStart serializes the starts of a guest. libvirt does so too, but a hanging call can outlive its libvirtd.
func (tr *Tracker) lockStart(ctx context.Context, uuid string) (unlock func(), err error) {
	var lock chan struct{}
	tr.update(uuid, func(r *guestRecord) { lock, r.starts = r.startLock, r.starts+1 })
	done := func() { tr.update(uuid, func(r *guestRecord) { r.starts-- }) }
	unlock = func() {
		<-lock
		done()
	}
	select {
	case lock <- struct{}{}: // a free lock is acquired even if ctx has ended
		return unlock, nil
	default:
	}
	select {
	case lock <- struct{}{}:
		return unlock, nil
	case <-ctx.Done():
		done()
		return nil, api.Errorf(api.KindUnknown, "an earlier start of the guest is still in progress; see %s and try again",
			api.Advise("virtlvm hooks"))
	}
}

// beginDecision protects a guest's holds from Sync and discards the evidence of its previous stop.
func (tr *Tracker) beginDecision(uuid string) {
	tr.update(uuid, func(r *guestRecord) {
		r.deciding, r.stoppedAt, r.exitedAt, r.releasedAt = true, time.Time{}, time.Time{}, 0
	})
}

// endDecision begins StartGrace for an allowed start. The caller journals the change with the verdict.
func (tr *Tracker) endDecision(uuid string, allowed bool) journal.HoldChange {
	return tr.Holds.Update(func(tx *hold.Tx) {
		r := tr.recordOf(tx.Set, uuid)
		r.deciding, r.refused = false, !allowed
		for h := range tx.All() {
			if allowed && h.Owner == uuid {
				tx.Apply(hold.Allow, h)
			}
		}
	})
}

// setUnmanaged records the unmanaged volumes of a guest, so that the start and started hooks need not run LVM.
func (tr *Tracker) setUnmanaged(uuid string, placed []inventory.Image) {
	var names []string
	for _, im := range placed {
		isExistingVolume := im.LV && !im.Absent && im.Ref.VG != ""
		if isExistingVolume && !im.Managed {
			names = append(names, im.Ref.VG+"/"+im.Ref.LV)
		}
	}
	tr.update(uuid, func(r *guestRecord) { r.unmanaged = names })
}
