package activation

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
)

// Protocol changes the locks of a VG. It is the counterpart of locking.Backend, which reads them.
type Protocol interface {
	// Negotiate obtains the consent of other hosts for the modes that existing holds want. The caller must not hold
	// the VG lock.
	Negotiate(ctx context.Context, vg string)
	// acquire implements Acquirer.Acquire. It takes the VG lock, which restoreModes and converge require.
	acquire(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error)
	// restoreModes reverts the conversions of a failed acquisition.
	restoreModes(context.Context, []Acquired)
	// converge brings held volumes to a mode. It takes and returns the latest observation, or nil if there is none.
	converge(context.Context, model.LockMode, []target, *inventory.Observation) *inventory.Observation
	// share converts the volumes of a migrating guest to shared mode. It takes the VG lock, and first
	// journals and clears change.
	share(ctx context.Context, vg string, holds []model.Hold, seen *inventory.Observation, change *journal.HoldChange) error
}

// Protocols selects the Protocol that matches the lock backend of a VG.
type Protocols struct {
	Locks         *locking.Locks
	Lockd, Claims Protocol
}

// For returns the protocol of a VG.
func (p *Protocols) For(vg string) Protocol {
	if p.Locks.For(vg).Capabilities().Lockd {
		return p.Lockd
	}
	return p.Claims
}
