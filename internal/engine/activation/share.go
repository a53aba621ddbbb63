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
	"virtlvm/internal/journal"
)

// ShareGuest converts a guest's exclusive volumes to shared mode for a migration. After a failure, reconciliation makes
// them exclusive again. seen is the observation that showed them to be ready.
func (aq *Acquirer) ShareGuest(ctx context.Context, uuid string, grant model.Grant, seen *inventory.Observation) error {
	var refused error
	change := aq.Holds.Update(func(tx *hold.Tx) { refused = grantHolds(tx, uuid, grant) })
	if refused != nil {
		return refused
	}
	if err := aq.shareVolumes(ctx, change, seen); err != nil {
		aq.Reclaim(ctx, uuid)
		aq.Signals.Kick()
		return err
	}
	return nil
}

// grantHolds gives the grant to all exclusive holds of a guest, or to none if it is migrating to another host.
func grantHolds(tx *hold.Tx, uuid string, grant model.Grant) error {
	var exclusive []model.Hold
	for h := range tx.All() {
		if h.Owner != uuid || h.Mode != model.ModeEX {
			continue
		}
		if hold.StateOf(h) == hold.MigratingOut && h.Grant.Peer != grant.Peer {
			return AlreadyMigrating(h)
		}
		exclusive = append(exclusive, h)
	}
	for _, h := range exclusive {
		h.Grant = grant
		tx.Apply(hold.Share, h)
	}
	return nil
}

// shareVolumes converts the locks of the changed holds. The first conversion journals the change before it runs.
func (aq *Acquirer) shareVolumes(ctx context.Context, change journal.HoldChange, seen *inventory.Observation) error {
	byVG := map[string][]model.Hold{}
	for _, h := range change.Put {
		byVG[h.VG()] = append(byVG[h.VG()], h)
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		if err := aq.Protocols.For(vg).share(ctx, vg, byVG[vg], seen, &change); err != nil {
			return err
		}
	}
	if change.Empty() {
		return nil
	}
	return aq.Holds.Write(ctx, change) // no conversion was needed, as for a repeated request
}

// AlreadyMigrating returns the refusal for a second migration of a guest.
func AlreadyMigrating(h model.Hold) error {
	return api.Errorf(api.KindInUse, "guest %s is already being migrated to %s", message.Quote(h.Guest), h.Grant.Peer)
}

// Reclaim ends an outgoing migration, so that the guest's holds want exclusive locks again.
func (aq *Acquirer) Reclaim(ctx context.Context, uuid string) {
	aq.Holds.ApplyWhere(ctx, hold.EndMigration, func(h model.Hold) bool { return h.Owner == uuid && hold.StateOf(h) == hold.MigratingOut })
}
