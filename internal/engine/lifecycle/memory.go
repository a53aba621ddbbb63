package lifecycle

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Memory lets the saved memory of a guest resume only on the disks that it left.
type Memory interface {
	// Decide can refuse a hook call for which the volumes have been acquired.
	Decide(ctx context.Context, call api.HookCall, d *domain.Domain) error
	// Ended receives the release hook before the volumes are released.
	Ended(ctx context.Context, uuid string, call api.HookCall)
	// Adopted follows each adoption of a running guest.
	Adopted(ctx context.Context, uuid string) error
}

func (hk *Hooks) decideMemory(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if hk.Memory == nil {
		return nil
	}
	err := hk.Memory.Decide(ctx, call, d)
	if err != nil && call.Op == "prepare" {
		hk.Tracker.Abandon(context.WithoutCancel(ctx), d.UUID)
	}
	return err
}
