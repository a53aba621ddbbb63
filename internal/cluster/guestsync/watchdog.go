package guestsync

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/locking"
)

// checkWatchdog applies RequireWatchdog to a guest, registered or not, that relies on an exclusive sanlock lease.
func (r *Registry) checkWatchdog(ctx context.Context, uuid string) error {
	for _, h := range r.engine.Holds.HoldsBy(uuid) {
		_, leased := r.engine.Locks.For(h.VG()).(*locking.Sanlock)
		if leased && h.Mode == model.ModeEX {
			return r.RequireWatchdog(ctx)
		}
	}
	return nil
}
