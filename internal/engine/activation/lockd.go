package activation

import (
	"context"
	"fmt"
	"slices"
	"sort"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// LockdProtocol is the Protocol of VGs with lvmlockd, in which lvchange acquires and converts the locks.
type LockdProtocol struct {
	*env.Env
	Holds      *hold.Table
	Health     *health.Board
	Queues     *executor.Queues
	Executor   *executor.Executor
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Verifier   *Verifier
	Reconciler *Reconciler
	Acquirer   *Acquirer
}

// acquire implements Protocol.
func (lp *LockdProtocol) acquire(ctx context.Context, t Request, vg string, needs []model.Need) (all []Acquired, err error) {
	unlock, err := lp.Queues.Lock(ctx, vg)
	if err != nil {
		return nil, err
	}
	defer unlock()
	// Run to completion even if the hook has exited; the caller then rolls everything back.
	ctx = context.WithoutCancel(ctx)

	before, err := lp.Observer.Reuse(ctx, vg, t.Observed)
	if err != nil {
		return nil, err
	}
	if err := before.Usable(vg); err != nil {
		return nil, err
	}
	// An incoming volume is open on the source and keeps its name.
	if model.IsGuest(t.Owner) && !t.Incoming && lp.Now().Sub(t.listed) > listingMaxAge {
		if err := lp.Acquirer.recheckIdentity(ctx, vg, needs); err != nil {
			return nil, err
		}
	}
	if t.Saved {
		if err := lp.Acquirer.checkUnchangedSinceSave(ctx, t, needs); err != nil {
			return nil, err
		}
	}
	all, change, err := lp.Acquirer.admit(ctx, t, vg, needs, before)
	if err != nil {
		return nil, err
	}
	if err := lp.activate(ctx, all, change, before); err != nil {
		lp.Acquirer.undo(ctx, vg, all)
		return nil, err
	}
	return all, nil
}

// activate runs and verifies one lvchange per mode for the volumes that need it.
func (lp *LockdProtocol) activate(ctx context.Context, all []Acquired, change store.HoldChange, before inventory.Observation) error {
	wanting := map[model.LockMode][]model.Volume{}
	var ready []model.Volume
	for _, t := range all {
		if want := t.hold.Wanted(); !before.OfVolume(t.volume).Is(want) {
			wanting[want] = append(wanting[want], t.volume)
		} else {
			ready = append(ready, t.volume)
		}
	}
	if err := lp.Verifier.refuseReadOnly(ctx, ready, before); err != nil {
		return err
	}
	if len(wanting) == 0 {
		// The holds must still be journalled before the guest starts, and lvmlockd's list is unreliable if sanlock has
		// died.
		if err := lp.Verifier.confirmLeases(ctx, all); err != nil {
			return err
		}
		return lp.Holds.Write(ctx, change)
	}
	for _, mode := range []model.LockMode{model.ModeEX, model.ModeSH} {
		vols := wanting[mode]
		if len(vols) == 0 {
			continue
		}
		if mode == model.ModeEX {
			if err := lp.soleSharers(ctx, vols, before); err != nil {
				return err
			}
		}
		e, err := lp.Executor.Begin(ctx, "activate", lvm.ActivateCmd(mode, model.Names(vols)...), vols, change, executor.Journalled)
		if err != nil {
			return err
		}
		change = store.HoldChange{}
		if err := lp.Verifier.verify(ctx, e, mode, vols); err != nil {
			return err
		}
		// Another host may have changed a volume that was active without its lock, and LVM does not reload an existing
		// device.
		if stale := slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return !activeWithoutLock(before.OfVolume(v)) }); len(stale) > 0 {
			if err := lp.Verifier.refresh(ctx, mode, stale, executor.Journalled); err != nil {
				return err
			}
		}
	}
	return nil
}

// soleSharers refuses an exclusive conversion while another host shares the volume. A failing conversion disturbs that
// host's lease.
func (lp *LockdProtocol) soleSharers(ctx context.Context, vols []model.Volume, before inventory.Observation) error {
	var shared []model.Volume
	for _, v := range vols {
		if before.OfVolume(v).Lock == model.ModeSH {
			shared = append(shared, v)
		}
	}
	if len(shared) == 0 {
		return nil
	}
	holders, err := lp.Locks.HoldersOf(ctx, shared[0].VG, shared, locking.Hints{})
	if err != nil {
		return err
	}
	for _, v := range shared {
		if slices.ContainsFunc(holders[v.LockLV], func(h model.Holder) bool { return !h.Self }) {
			return lp.Locks.HeldBy(v, holders[v.LockLV])
		}
	}
	return nil
}

// restoreModes implements Protocol.
func (lp *LockdProtocol) restoreModes(ctx context.Context, all []Acquired) {
	now, err := lp.Observer.Observe(ctx)
	if err != nil {
		lp.Log.Error("cannot look at volumes to undo an activation", "err", err)
		return
	}
	for _, t := range all {
		back := t.before.Lock
		if !t.before.Active || t.before.Orphan || back == model.ModeOff || now.OfVolume(t.volume) == t.before {
			continue
		}
		vols := []model.Volume{t.volume}
		e, err := lp.Executor.Begin(ctx, "activate", lvm.ActivateCmd(back, model.Names(vols)...), vols, store.HoldChange{}, executor.BestEffort)
		if err != nil {
			continue
		}
		if err := lp.Verifier.verify(ctx, e, back, vols); err != nil {
			lp.Log.Error("cannot undo a conversion", "volume", t.volume.Name(), "back_to", back, "err", err)
		}
	}
}

func (lp *LockdProtocol) share(ctx context.Context, vg string, holds []model.Hold, seen *inventory.Observation, change *store.HoldChange) error {
	now, err := lp.Observer.Reuse(ctx, vg, seen)
	if err != nil {
		return err
	}
	if err := now.UsableOn(lp.Host, vg); err != nil {
		return err
	}
	var convert []model.Volume
	for _, h := range holds {
		if !lp.Holds.Unchanged(h) {
			return api.NewError(api.KindInUse, fmt.Sprintf("%s is not there to be lent any more: guest %s has ended on %s", h.Name, message.Quote(h.Guest), lp.Host))
		}
		v := h.Target()
		if !now.OfVolume(v).Is(model.ModeSH) {
			convert = append(convert, v)
		}
	}
	if len(convert) == 0 {
		return nil
	}
	sort.Slice(convert, func(i, j int) bool { return convert[i].LV < convert[j].LV })
	change.Steps = executor.CauseOf(ctx).TakeSteps()
	e, err := lp.Executor.Begin(ctx, "convert", lvm.ActivateCmd(model.ModeSH, model.Names(convert)...), convert, *change, executor.Journalled)
	if err != nil {
		return err
	}
	*change = store.HoldChange{}
	return lp.Verifier.verify(ctx, e, model.ModeSH, convert)
}
