package activation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// Acquirer creates holds and activates their volumes, all or nothing.
type Acquirer struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Queues     *executor.Queues
	Executor   *executor.Executor
	Remote     *executor.Remote
	Scope      *locking.Scope
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Boot       *inventory.Boot
	Catalog    *inventory.Catalog
	Resolver   *inventory.Resolver
	Verifier   *Verifier
	Reconciler *Reconciler
	Claimer    *Claimer
	Leases     env.Leases
}

// Request is on whose behalf volumes are acquired.
type Request struct {
	Owner   string // see model.Hold
	Guest   string // guest name
	Attempt model.Attempt
	// Incoming: the volumes are shared with the source of a live migration.
	Incoming bool
	Grant    model.Grant
	Saved    bool                   // the guest goes on from its managed-save image
	Observed *inventory.Observation // a look from before, nil where there is none
	listed   time.Time              // when its volumes had just been read from LVM
}

// Acquired is what one acquire changed on one volume, so that it can be undone.
type Acquired struct {
	vg      string
	volume  model.Volume
	before  model.Actual
	hold    model.Hold
	oldHold *model.Hold // nil: there was none
	// retained is the hold for nobody that gave way to this one.
	retained *model.Hold
	// coHeld: others held it here as well. They may have ended since, and left it to this one.
	coHeld bool
}

// Acquire takes holds for needs in one VG and brings their volumes to the wanted mode,
// verified. On any failure everything this call changed is undone, and the error says
// why, naming the holder. The caller undoes what it took in other VGs.
func (aq *Acquirer) Acquire(ctx context.Context, t Request, vg string, needs []model.Need) (all []Acquired, err error) {
	if aq.Scope.Claimed(vg) {
		return aq.Claimer.acquire(ctx, t, vg, needs)
	}
	unlock, err := aq.Queues.Lock(ctx, vg)
	if err != nil {
		return nil, err
	}
	defer unlock()
	// From here on the operation runs to its end, even if the hook has gone: the caller
	// then undoes it as a whole.
	ctx = context.WithoutCancel(ctx)

	before, err := aq.Observer.Reuse(ctx, vg, t.Observed)
	if err != nil {
		return nil, err
	}
	if err := before.Usable(vg); err != nil {
		return nil, err
	}
	// What is lent to us its source has open: it keeps its name.
	if model.IsGuest(t.Owner) && !t.Incoming && aq.Now().Sub(t.listed) > listingMaxAge {
		if err := aq.recheckIdentity(ctx, vg, needs); err != nil {
			return nil, err
		}
	}
	if t.Saved {
		if err := aq.checkUnchangedSinceSave(ctx, t, needs); err != nil {
			return nil, err
		}
	}
	all, change, err := aq.admit(ctx, t, vg, needs, before)
	if err != nil {
		return nil, err
	}
	if err := aq.activate(ctx, all, change, before); err != nil {
		aq.undo(ctx, vg, all)
		return nil, err
	}
	return all, nil
}

// admit puts holds for the needs into memory where nothing on this host speaks against them;
// change is what the journal must have before anything is activated for them.
func (aq *Acquirer) admit(ctx context.Context, t Request, vg string, needs []model.Need, before inventory.Observation) (all []Acquired, change store.HoldChange, err error) {
	if err := aq.Verifier.refuseUnmanagedUsers(ctx, needs, before); err != nil {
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

// activate runs what is missing: one lvchange per mode, each verified.
func (aq *Acquirer) activate(ctx context.Context, all []Acquired, change store.HoldChange, before inventory.Observation) error {
	wanting := map[model.LockMode][]model.Volume{}
	var ready []model.Volume
	for _, t := range all {
		if want := t.hold.Wanted(); !before.OfVolume(t.volume).Is(want) {
			wanting[want] = append(wanting[want], t.volume)
		} else {
			ready = append(ready, t.volume)
		}
	}
	if err := aq.Verifier.refuseReadOnly(ctx, ready, before); err != nil {
		return err
	}
	if len(wanting) == 0 {
		// Nothing to run, but the intent must be on disk before the guest starts, and the
		// locks that lvmlockd lists must be worth something: with sanlock dead they are not.
		if err := aq.Verifier.confirmLeases(ctx, all); err != nil {
			return err
		}
		return aq.Holds.Write(ctx, change)
	}
	for _, mode := range []model.LockMode{model.ModeEX, model.ModeSH} {
		vols := wanting[mode]
		if len(vols) == 0 {
			continue
		}
		if mode == model.ModeEX {
			if err := aq.soleSharers(ctx, vols, before); err != nil {
				return err
			}
		}
		e, err := aq.Executor.Begin(ctx, "activate", lvm.ActivateCmd(mode, model.Names(vols)...), vols, change, executor.Journalled)
		if err != nil {
			return err
		}
		change = store.HoldChange{}
		if err := aq.Verifier.verify(ctx, e, mode, vols); err != nil {
			return err
		}
		// Until now another host could change what was active here without its lock, and LVM leaves a device
		// that is there as it is.
		if stale := slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return !activeWithoutLock(before.OfVolume(v)) }); len(stale) > 0 {
			if err := aq.Verifier.refresh(ctx, mode, stale, executor.Journalled); err != nil {
				return err
			}
		}
	}
	return nil
}

// activeWithoutLock: active here without a lock, by hand or since a lockspace was lost.
func activeWithoutLock(a model.Actual) bool { return a.Active && a.Lock == model.ModeOff && !a.Orphan }

// soleSharers refuses to make a volume exclusive that is shared here and by another host,
// too: a convert that must fail disturbs the others' lease (rule 6).
func (aq *Acquirer) soleSharers(ctx context.Context, vols []model.Volume, before inventory.Observation) error {
	var shared []model.Volume
	for _, v := range vols {
		if before.OfVolume(v).Lock == model.ModeSH {
			shared = append(shared, v)
		}
	}
	if len(shared) == 0 {
		return nil
	}
	holders, err := aq.Locks.HoldersOf(ctx, shared[0].VG, shared)
	if err != nil {
		return err
	}
	for _, v := range shared {
		if slices.ContainsFunc(holders[v.LockLV], func(h model.Holder) bool { return !h.Self }) {
			return aq.Locks.HeldBy(v, holders[v.LockLV])
		}
	}
	return nil
}

// undo brings back what an acquire found, newest first. It is called with the VG's turn.
func (aq *Acquirer) undo(ctx context.Context, vg string, all []Acquired) {
	aq.undoHolds(ctx, all)
	aq.restoreModes(ctx, all)
	aq.Reconciler.reconcileLocked(ctx, vg)
}

func (aq *Acquirer) undoHolds(ctx context.Context, all []Acquired) {
	aq.Holds.Commit(ctx, func(tx *hold.Tx) {
		for _, t := range slices.Backward(all) {
			if t.retained != nil && !t.before.Is(model.ModeOff) {
				tx.Apply(hold.Rollback, *t.retained)
			}
			switch {
			case t.oldHold != nil:
				tx.Apply(hold.Rollback, *t.oldHold)
			case t.before.Is(model.ModeOff) || t.coHeld || activeWithoutLock(t.before) && !aq.Scope.Claimed(t.vg):
				// Reconciliation deactivates the volume, and retries if that fails.
				tx.Apply(hold.Release, tx.Apply(hold.Rollback, t.hold))
			default:
				tx.Delete(t.hold)
			}
		}
	})
}

// restoreModes converts back volumes that were active in another mode before.
func (aq *Acquirer) restoreModes(ctx context.Context, all []Acquired) {
	if len(all) > 0 && aq.Scope.Claimed(all[0].vg) {
		return // a claim is that of the holds
	}
	now, err := aq.Observer.Observe(ctx)
	if err != nil {
		aq.Log.Error("cannot look at volumes to undo an activation", "err", err)
		return
	}
	for _, t := range all {
		back := t.before.Lock
		if !t.before.Active || t.before.Orphan || back == model.ModeOff || now.OfVolume(t.volume) == t.before {
			continue
		}
		vols := []model.Volume{t.volume}
		e, err := aq.Executor.Begin(ctx, "activate", lvm.ActivateCmd(back, model.Names(vols)...), vols, store.HoldChange{}, executor.BestEffort)
		if err != nil {
			continue
		}
		if err := aq.Verifier.verify(ctx, e, back, vols); err != nil {
			aq.Log.Error("cannot undo a conversion", "volume", t.volume.Name(), "back_to", back, "err", err)
		}
	}
}

// claim checks the needs against the holds of other guests on this host (rule 1: a volume
// that is written belongs to one guest) and puts the holds into memory.
func addHolds(tx *hold.Tx, t Request, vg string, needs []model.Need, before inventory.Observation) ([]Acquired, error) {
	for _, n := range needs {
		a := before.OfVolume(n.Volume)
		if err := tx.Conflict(t.Owner, n, a); err != nil {
			return nil, err
		}
		if a.Orphan {
			return nil, api.NewError(api.KindLocking, fmt.Sprintf(
				"the lock of %s is orphaned on this host (lvmlockd died under it); start lvmlockd with '--adopt 1', or reboot this host", n.Volume.Name()))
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
			h.Claim = old.Claim // it has been published all the while
			if old.Phase == model.PhaseHeld {
				h.Since = old.Since
			}
		}
		if r, ok := tx.Get(model.OwnerRetained, n.Volume.ID); ok && t.Owner != model.OwnerRetained {
			tk.retained = &r
			tx.Delete(r)
		}
		for other := range tx.All() {
			tk.coHeld = tk.coHeld || other.Volume == n.Volume.ID && other.Owner != t.Owner
		}
		tk.hold = tx.Apply(event, h)
		all = append(all, tk)
	}
	return all, nil
}

// Rollback undoes what a failed start took in each VG.
func (aq *Acquirer) Rollback(ctx context.Context, all []Acquired) {
	byVG := map[string][]Acquired{}
	for _, t := range all {
		byVG[t.vg] = append(byVG[t.vg], t)
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		unlock, err := aq.Queues.Lock(ctx, vg)
		if err != nil {
			aq.undoHolds(ctx, byVG[vg]) // the VG is stuck: the ensure loop goes on when it is not
			aq.Signals.Kick()
			continue
		}
		func() {
			defer unlock()
			aq.undo(ctx, vg, byVG[vg])
		}()
	}
}

// acquireOne takes a volume for a command or an operator. Who would only read it is refused while a
// guest writes it that migrates.
func (aq *Acquirer) acquireOne(ctx context.Context, t Request, v model.Volume, role model.Role) error {
	got, err := aq.acquireContended(ctx, t, v.VG, []model.Need{{Volume: v, Role: role}})
	if err != nil {
		return err
	}
	if err := aq.checkSharers(ctx, got); err != nil {
		aq.Rollback(context.WithoutCancel(ctx), got)
		return err
	}
	return nil
}
