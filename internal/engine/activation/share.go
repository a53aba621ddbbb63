package activation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// ShareGuest turns the guest's exclusive holds into lent ones and converts their locks. On
// any failure all of them are wanted exclusively again, and the ensure loop sees to it. seen is
// the look from which they can be lent.
func (aq *Acquirer) ShareGuest(ctx context.Context, uuid string, grant model.Grant, seen *inventory.Observation) error {
	byVG := map[string][]model.Hold{}
	var err error
	change := aq.Holds.Update(func(tx *hold.Tx) {
		var exclusive []model.Hold
		for h := range tx.All() {
			if h.Owner != uuid || h.Mode != model.ModeEX {
				continue
			}
			if hold.StateOf(h) == hold.MigratingOut && h.Grant.Peer != grant.Peer {
				err = AlreadyMigrating(h)
				return
			}
			exclusive = append(exclusive, h)
		}
		for _, h := range exclusive {
			h.Grant = grant
			tx.Apply(hold.Share, h)
		}
	})
	if err != nil {
		return err
	}
	for _, h := range change.Put {
		byVG[h.VG()] = append(byVG[h.VG()], h)
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		if err == nil {
			err = aq.shareVG(ctx, vg, byVG[vg], seen, &change)
		}
	}
	if err == nil && !change.Empty() {
		err = aq.Holds.Write(ctx, change)
	}
	if err != nil {
		aq.Reclaim(ctx, uuid)
		aq.Signals.Kick()
	}
	return err
}

// shareVG converts lent volumes that are held exclusively here, verified. Its guest may have
// ended while the turn was waited for: what is off by then stays off. The journal gets change, if it
// has not yet, before a lock is shared.
func (aq *Acquirer) shareVG(ctx context.Context, vg string, lent []model.Hold, seen *inventory.Observation, change *store.HoldChange) error {
	unlock, err := aq.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	if aq.Scope.Claimed(vg) {
		if err := aq.Holds.Write(ctx, *change); err != nil {
			return err
		}
		*change = store.HoldChange{}
		return aq.Claimer.share(ctx, lent)
	}
	now, err := aq.Observer.Reuse(ctx, vg, seen)
	if err != nil {
		return err
	}
	if err := now.UsableOn(aq.Host, vg); err != nil {
		return err
	}
	var convert []model.Volume
	for _, h := range lent {
		if !aq.Holds.Unchanged(h) {
			return api.NewError(api.KindInUse, fmt.Sprintf("%s is not there to be lent any more: guest %s has ended on %s", h.Name, message.Quote(h.Guest), aq.Host))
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
	e, err := aq.Executor.Begin(ctx, "convert", lvm.ActivateCmd(model.ModeSH, model.Names(convert)...), convert, *change, executor.Journalled)
	if err != nil {
		return err
	}
	*change = store.HoldChange{}
	return aq.Verifier.verify(ctx, e, model.ModeSH, convert)
}

func AlreadyMigrating(h model.Hold) error {
	return api.NewError(api.KindInUse, fmt.Sprintf("guest %s is being migrated to %s already", message.Quote(h.Guest), h.Grant.Peer))
}

// Reclaim wants a guest's lent volumes exclusively again.
func (aq *Acquirer) Reclaim(ctx context.Context, uuid string) {
	aq.Holds.ApplyWhere(ctx, hold.EndMigration, func(h model.Hold) bool { return h.Owner == uuid && hold.StateOf(h) == hold.MigratingOut })
}
