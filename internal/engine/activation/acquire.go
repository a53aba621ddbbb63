// Package activation acquires, converts and releases volume locks. It verifies every change, rolls back failed
// acquisitions, and deactivates only volumes that have a hold.
package activation

import (
	"context"
	"maps"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lease"
)

// Acquirer creates holds and activates their volumes, all or nothing.
type Acquirer struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Queues     *executor.Queues
	Remote     *executor.Remote
	Locks      *locking.Locks
	Boot       *inventory.Boot
	Catalog    *inventory.Catalog
	Resolver   *inventory.Resolver
	Verifier   *Verifier
	Protocols  *Protocols
	Reconciler *Reconciler
	Writing    WritingFunc
	Requested  RequestedFunc

	metCommand sync.Map // by the UUID of a guest; see Commands.StartMetCommand
}

// Request describes on whose behalf volumes are acquired.
type Request struct {
	Owner   string // see model.Hold
	Guest   string // guest name
	Attempt model.Attempt
	// Incoming is set if the volumes are shared with the source of a live migration.
	Incoming      bool
	Grant         model.Grant
	Saved         bool                   // the guest resumes from a managed save image
	Observed      *inventory.Observation // an earlier observation, or nil
	Circumstances layers.Circumstances
	// Check, if set, can refuse a guest by its top images before AcquireDomain locks any of them.
	Check func(context.Context, []inventory.Image) error
	// ListsAgain is set if the caller lists the volumes after the acquisition, and decides only by that listing.
	ListsAgain bool
}

// Acquired records what an acquisition changed on one volume, for rollback.
type Acquired struct {
	vg      string
	volume  model.Volume
	before  model.Actual
	hold    model.Hold
	want    model.LockMode // of hold and the holds that have admitted it
	oldHold *model.Hold    // nil if the hold is new
	// replaced are the retained hold and the operator's hold that this one took over.
	replaced []model.Hold
	// coHeld is set if other local owners held the volume. They may since have left its release to this hold.
	coHeld bool
}

// Acquire creates holds for needs in one VG and brings their volumes to the wanted mode. On failure it rolls back
// its changes; the caller rolls back those in other VGs. It fails if a volume has changed since the caller has listed it.
func (aq *Acquirer) Acquire(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	return aq.Protocols.For(vg).acquire(ctx, t, vg, needs)
}

// admit creates the holds in memory unless something on this host conflicts. The caller must journal change before it
// activates a volume.
func (aq *Acquirer) admit(ctx context.Context, t Request, vg string, needs []model.Need, before inventory.Observation) (all []Acquired, change journal.HoldChange, err error) {
	if err := aq.refuseWritingPrograms(ctx, t, needs); err != nil {
		return nil, change, err
	}
	if err := aq.Verifier.refuseUnmanagedUsers(ctx, t.Owner, needs, before); err != nil {
		return nil, change, err
	}
	if err := aq.Verifier.refuseIsolated(ctx, needs, before); err != nil {
		return nil, change, err
	}
	change = aq.Holds.Update(func(tx *hold.Tx) { all, err = addHolds(tx, t, vg, needs, before) })
	if err == nil {
		change.Steps = executor.CauseOf(ctx).TakeSteps()
	}
	return all, change, err
}

// activeWithoutLock is the state after a manual activation or the loss of a lockspace.
func activeWithoutLock(a model.Actual) bool { return a.Active && a.Lock == model.ModeOff && !a.Orphan }

// undo rolls back an acquisition. The caller holds the VG lock.
func (aq *Acquirer) undo(ctx context.Context, vg string, all []Acquired) {
	aq.undoHolds(ctx, all)
	aq.Protocols.For(vg).restoreModes(ctx, all)
	aq.Reconciler.reconcileLocked(ctx, vg)
}

func (aq *Acquirer) undoHolds(ctx context.Context, all []Acquired) {
	aq.Holds.Commit(ctx, func(tx *hold.Tx) {
		for _, t := range slices.Backward(all) {
			for _, h := range t.replaced {
				if !t.before.Is(model.ModeOff) {
					tx.Apply(hold.Rollback, h)
				}
			}
			lackedItsLock := activeWithoutLock(t.before) && aq.Locks.For(t.vg).Capabilities().Lockd
			switch {
			case t.oldHold != nil:
				tx.Apply(hold.Rollback, *t.oldHold)
			case t.before.Is(model.ModeOff) || t.coHeld || lackedItsLock:
				// Reconciliation deactivates the volume, and retries if that fails.
				tx.Apply(hold.Release, tx.Apply(hold.Rollback, t.hold))
			default:
				tx.Delete(t.hold)
			}
		}
	})
}

// addHolds creates a hold for every need, or none if one conflicts with another local owner.
func addHolds(tx *hold.Tx, t Request, vg string, needs []model.Need, before inventory.Observation) ([]Acquired, error) {
	for _, n := range needs {
		a := before.OfVolume(n.Volume)
		if err := tx.Conflict(t.Owner, n, a); err != nil {
			return nil, err
		}
		if a.Orphan {
			return nil, api.Errorf(api.KindLocking,
				"the lock of %s is orphaned on this host (lvmlockd exited while holding it); %s", n.Volume.Name(), lease.AdoptionRemedy)
		}
	}
	all := make([]Acquired, 0, len(needs))
	for _, n := range needs {
		tk := Acquired{vg: vg, volume: n.Volume, before: before.OfVolume(n.Volume)}
		h, event := tx.New(t.Owner, t.Guest, n), hold.Acquire
		h.Attempt = t.Attempt
		if t.Incoming {
			h.Grant, event = t.Grant, hold.Reserve
		}
		if old, ok := tx.Get(t.Owner, n.Volume.ID); ok {
			tk.oldHold = &old
			h.Claim = old.Claim // it has remained published
			if old.Phase == model.PhaseHeld {
				h.Since = old.Since
			}
		}
		if r, ok := tx.Get(model.OwnerRetained, n.Volume.ID); ok && t.Owner != model.OwnerRetained {
			tk.replaced = append(tk.replaced, r)
			tx.Delete(r)
		}
		if prepared, ok := tx.TakeOver(t.Owner, n); ok {
			tk.replaced, h.Claim = append(tk.replaced, prepared), prepared.Claim
		}
		tk.hold = tx.Apply(event, h)
		tk.want = tk.hold.Wanted()
		for other := range tx.All() {
			if other.Volume != n.Volume.ID || other.Owner == t.Owner {
				continue
			}
			if tk.coHeld = true; hold.Yields(other, t.Owner, n) {
				tk.want = tk.want.Max(other.Wanted())
			}
		}
		all = append(all, tk)
	}
	return all, nil
}

// Rollback undoes acquisitions in any number of VGs.
func (aq *Acquirer) Rollback(ctx context.Context, all []Acquired) {
	byVG := map[string][]Acquired{}
	for _, t := range all {
		byVG[t.vg] = append(byVG[t.vg], t)
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		unlock, err := aq.Queues.Lock(ctx, vg)
		if err != nil {
			aq.undoHolds(ctx, byVG[vg]) // the VG is stuck; reconciliation finishes the rollback later
			aq.Signals.Kick()
			continue
		}
		func() {
			defer unlock()
			aq.undo(ctx, vg, byVG[vg])
		}()
	}
}

// acquireOne acquires a volume for a command or an operator. Shared access is refused while a migrating guest writes
// the volume.
func (aq *Acquirer) acquireOne(ctx context.Context, t Request, v model.Volume, role model.Role) error {
	got, err := aq.acquireContended(ctx, t, v.VG, []model.Need{{Volume: v, Role: role}})
	if err != nil {
		return err
	}
	err = aq.checkSharers(ctx, got)
	if err == nil && t.Owner == model.OwnerOperator { // a command does so from its own view
		err = aq.announceWrites(ctx, t.Owner, got)
	}
	if err != nil {
		aq.Rollback(context.WithoutCancel(ctx), got)
		return err
	}
	return nil
}
