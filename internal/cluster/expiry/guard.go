package expiry

import (
	"context"
	"fmt"
	"maps"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/san/lease"
)

// Guard refuses the lock requests that sanlock could grant too early.
type Guard struct {
	Timeouts *Timeouts
	Locks    *locking.Locks
	Catalog  *inventory.Catalog
}

// Check fails if a conflicting holder of a volume has stopped renewing its leases, and has a longer watchdog timeout than this host.
// It does so from the second missed renewal, because sanlock may reach its own deadline while LVM waits. The volumes are in one VG.
// It does no I/O while no host is known or assumed to have a longer timeout.
func (g Guard) Check(ctx context.Context, mode model.LockMode, vols []model.Volume) error {
	vg := vols[0].VG
	own, mayBeShorter := g.Timeouts.own()
	if !mayBeShorter || g.Locks.Source(vg) != api.KnownLease {
		return nil
	}
	ctx = view.New(ctx)
	hosts, err := g.Locks.Hosts(ctx, vg)
	if err != nil {
		return err
	}
	maps.DeleteFunc(hosts, func(_ int, h lease.Host) bool {
		isDecided := h.State == model.HostLive || h.State == model.HostDead || h.NoTimeout
		return h.Self || isDecided || g.Timeouts.Of(vg, h) <= own
	})
	if len(hosts) == 0 {
		return nil
	}

	vols = g.withLeases(vols)
	if len(vols) == 0 {
		return nil
	}
	holders, err := g.Locks.HoldersOf(ctx, vg, vols, locking.Hints{})
	if err != nil {
		return err
	}
	for _, v := range vols {
		for _, holder := range holders[v.LockLV] {
			host, isSlower := hosts[holder.HostID]
			if isSlower && (mode == model.ModeEX || holder.Mode == model.ModeEX) {
				return refusal(v, holder, g.Timeouts.Of(vg, host), own, g.Locks.Now())
			}
		}
	}
	return nil
}

// withLeases drops the volumes that have no lock, and locates the leases of those that only a hold describes.
func (g Guard) withLeases(vols []model.Volume) (locked []model.Volume) {
	for _, v := range vols {
		if isFromHold := v.LeaseOffset == 0; isFromHold {
			if owners := g.Catalog.CachedLocks(v.VG, []model.Volume{v}); len(owners) > 0 {
				v.LeaseOffset = owners[0].LeaseOffset
			}
		}
		if v.HasLock() {
			locked = append(locked, v)
		}
	}
	return locked
}

func refusal(v model.Volume, holder model.Holder, theirs, own int, now time.Time) error {
	text := fmt.Sprintf("%s is held %s (its watchdog can take %d s, and that of this host %d s)", v.Name(), holder.Text(now), theirs, own)
	return api.WrapError(api.KindHeld, text, locking.ErrUnsettled)
}
