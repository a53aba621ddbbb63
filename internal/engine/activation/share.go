package activation

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
)

// ShareGuest converts a guest's exclusive volumes to shared mode for a migration. After a failure, reconciliation makes
// them exclusive again. seen is the observation that showed them to be ready.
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
			err = aq.Protocols.For(vg).share(ctx, vg, byVG[vg], seen, &change)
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

// AlreadyMigrating returns the refusal for a second migration of a guest.
func AlreadyMigrating(h model.Hold) error {
	return api.Errorf(api.KindInUse, "guest %s is already being migrated to %s", message.Quote(h.Guest), h.Grant.Peer)
}

// Reclaim ends an outgoing migration, so that the guest's holds want exclusive locks again.
func (aq *Acquirer) Reclaim(ctx context.Context, uuid string) {
	aq.Holds.ApplyWhere(ctx, hold.EndMigration, func(h model.Hold) bool { return h.Owner == uuid && hold.StateOf(h) == hold.MigratingOut })
}
