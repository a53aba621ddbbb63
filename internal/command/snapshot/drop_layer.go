package snapshot

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// dropLayer removes a snapshot layer that nothing depends on, subject to zero_on_delete. The command keeps its
// other holds.
func (k base) dropLayer(ctx context.Context, w activation.Work, v model.Volume) error {
	if k.ZeroFirst(v.VG) {
		now, err := deps.AcquirePlanned(ctx, k.Engine, w, v.Name(), v.ID, model.RoleMirror)
		if err != nil {
			return err
		}
		if _, owned := now.OwningGuest(); !owned || len(k.Engine.HoldsOf(v.ID)) > 1 {
			return deps.InUse("%s is in use and was not erased", v.Name())
		}
		if err := k.Zeroer().ZeroRange(ctx, now, 0); err != nil {
			return err
		}
	}
	return k.Engine.RemoveOwned(ctx, w, v)
}
