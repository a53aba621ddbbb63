package snapshot

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// dropLayer removes a snapshot layer that nothing depends on, subject to zero_on_delete. The command keeps its
// other holds.
func (k base) dropLayer(ctx context.Context, work activation.Work, volume model.Volume) error {
	if k.ZeroFirst(ctx, volume.VG) {
		if err := k.zeroLayer(ctx, work, volume); err != nil {
			return err
		}
	}
	return k.Engine.RemoveOwned(ctx, work, volume)
}

// zeroLayer erases a volume, provided that it is still tagged as a guest's, and that only the command holds it.
func (k base) zeroLayer(ctx context.Context, work activation.Work, volume model.Volume) error {
	held, err := deps.AcquirePlanned(ctx, k.Engine, work, volume.Name(), volume.ID, model.RoleMirror)
	if err != nil {
		return err
	}

	_, owned := held.OwningGuest()
	if !owned || len(k.Engine.HoldsOf(volume.ID)) > 1 {
		return deps.InUse("%s is in use and was not erased", volume.Name())
	}
	return k.Zeroer().ZeroRange(ctx, held, 0)
}
