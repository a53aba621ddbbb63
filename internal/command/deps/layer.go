package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// RemoveLayer removes a snapshot layer that nothing depends on, subject to zero_on_delete. The command keeps its
// other holds.
func (d Deps) RemoveLayer(ctx context.Context, w activation.Work, v model.Volume) error {
	if d.ZeroFirst(v.VG) {
		now, err := d.Engine.Acquire(ctx, w, v.Name(), model.RoleMirror)
		if err == nil {
			err = Unreplaced(now, v.ID)
		}
		if err != nil {
			return err
		}
		if _, owned := now.OwningGuest(); !owned || len(d.Engine.HoldsOf(v.ID)) > 1 {
			return InUse("%s is in use and was not erased", v.Name())
		}
		if err := d.ZeroRange(ctx, now, 0); err != nil {
			return err
		}
	}
	return d.Engine.RemoveOwned(ctx, w, v)
}
