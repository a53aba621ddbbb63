package activation

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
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

	acquisitions, conversions batch.Queue[*member]
}

// acquire implements Protocol.
func (lp *LockdProtocol) acquire(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	m := newMember(ctx, t)
	m.needs = needs
	if err := lp.submit(ctx, &lp.acquisitions, vg, m, lp.acquireBatch); err != nil {
		return nil, err
	}
	return m.acquired, nil
}

// acquireBatch is where a start gets its locks. The members are the requests that have waited for the same VG, and each
// succeeds or fails on its own. It creates their holds, runs one lvchange per mode for all of them, which journals the holds first
// and reads the locks back afterwards, and then rolls back the members that have failed.
func (lp *LockdProtocol) acquireBatch(ctx context.Context, vg string, members []*member, before inventory.Observation) {
	each(view.New(ctx), members, func(ctx context.Context, m *member) error { return lp.admit(ctx, vg, m, before) })
	lp.confirmActive(ctx, members)
	for _, mode := range []model.LockMode{model.ModeEX, model.ModeSH} {
		lp.activate(ctx, vg, mode, members)
		// Another host may have changed a volume that was active without its lock, and LVM does not reload an existing
		// device.
		each(ctx, members, func(ctx context.Context, m *member) error {
			stale := slices.DeleteFunc(slices.Clone(m.wanting[mode]), func(v model.Volume) bool { return !activeWithoutLock(before.OfVolume(v)) })
			if len(stale) == 0 {
				return nil
			}
			return lp.Verifier.refresh(ctx, mode, stale, executor.Journalled)
		})
	}
	var failed []Acquired
	for _, m := range members {
		if m.err != nil {
			failed = append(failed, m.acquired...)
		}
	}
	if len(failed) > 0 {
		lp.Acquirer.undo(ctx, vg, failed)
	}
}

// admit checks a member, creates its holds and determines which of its volumes need an lvchange.
func (lp *LockdProtocol) admit(ctx context.Context, vg string, m *member, before inventory.Observation) (err error) {
	if err := before.Usable(vg); err != nil {
		return err
	}
	if err := lp.checkLatest(ctx, vg, m); err != nil {
		return err
	}
	if m.Saved {
		if err := lp.Acquirer.checkUnchangedSinceSave(ctx, m.Request, m.needs); err != nil {
			return err
		}
	}
	if m.acquired, m.change, err = lp.Acquirer.admit(ctx, m.Request, vg, m.needs, before); err != nil {
		return err
	}
	var ready []model.Volume
	for _, t := range m.acquired {
		if before.OfVolume(t.volume).Is(t.want) {
			ready = append(ready, t.volume)
		} else {
			m.wanting[t.want] = append(m.wanting[t.want], t.volume)
		}
	}
	if err := lp.Verifier.refuseReadOnly(ctx, ready, before); err != nil {
		return err
	}
	return lp.soleSharers(ctx, m.wanting[model.ModeEX], before)
}

// confirmActive completes the members that need no lvchange. Their holds must still be journalled before a guest
// starts, and lvmlockd's list is unreliable if sanlock has died.
func (lp *LockdProtocol) confirmActive(ctx context.Context, members []*member) {
	members = slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m.err != nil || len(m.wanting) > 0 })
	var all []Acquired
	for _, m := range members {
		all = append(all, m.acquired...)
	}
	confirmed := len(members) > 1 && lp.Verifier.confirmLeases(ctx, all) == nil
	each(ctx, members, func(ctx context.Context, m *member) error {
		if !confirmed {
			if err := lp.Verifier.confirmLeases(ctx, m.acquired); err != nil {
				return err
			}
		}
		return lp.Holds.Write(ctx, m.change)
	})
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
		lp.Log.Error("cannot read volume states to roll back an activation", "err", err)
		return
	}
	for _, t := range all {
		back := t.before.Lock
		wasLocked := t.before.Active && !t.before.Orphan && back != model.ModeOff
		if !wasLocked || now.OfVolume(t.volume) == t.before {
			continue
		}
		vols := []model.Volume{t.volume}
		e, err := lp.Executor.Begin(ctx, "activate", lvm.ActivateCmd(back, model.Names(vols)...), vols, journal.HoldChange{}, executor.BestEffort)
		if err != nil {
			continue
		}
		if err := lp.Verifier.verify(ctx, e, back, vols); err != nil {
			lp.Log.Error("cannot roll back a lock conversion", "volume", t.volume.Name(), "mode", back, "err", err)
		}
	}
}

// share implements Protocol. If the guest stops while it waits, its volumes stay inactive.
func (lp *LockdProtocol) share(ctx context.Context, vg string, holds []model.Hold, seen *inventory.Observation, change *journal.HoldChange) error {
	m := newMember(ctx, Request{Owner: holds[0].Owner, Observed: seen})
	m.holds, m.change = holds, *change
	err := lp.submit(ctx, &lp.conversions, vg, m, lp.shareBatch)
	*change = m.change
	return err
}

func (lp *LockdProtocol) shareBatch(ctx context.Context, vg string, members []*member, before inventory.Observation) {
	each(ctx, members, func(_ context.Context, m *member) error {
		if err := before.UsableOn(lp.Host, vg); err != nil {
			return err
		}
		slices.SortFunc(m.holds, func(a, b model.Hold) int { return cmp.Compare(a.Name, b.Name) })
		for _, h := range m.holds {
			if !lp.Holds.Unchanged(h) {
				return api.Errorf(api.KindInUse, "cannot convert %s to shared mode: guest %s has stopped on %s", h.Name, message.Quote(h.Guest), lp.Host)
			}
			if v := h.Target(); !before.OfVolume(v).Is(model.ModeSH) {
				m.wanting[model.ModeSH] = append(m.wanting[model.ModeSH], v)
				m.change.Steps = append(m.change.Steps, m.cause.TakeSteps()...)
			}
		}
		return nil
	})
	lp.lvchange(ctx, lockChange{kind: "convert", mode: model.ModeSH}, members)
}
