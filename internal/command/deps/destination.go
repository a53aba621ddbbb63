package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// CreateCopy creates the destination of a copy. The guest of a raw copy also sees the space that rounding up adds,
// so that is zeroed.
func (d Deps) CreateCopy(ctx context.Context, w activation.Work, name, format string, need, extent int64) (model.Volume, error) {
	v, err := d.Engine.Create(ctx, w, name, RoundUp(need, extent))
	if err == nil && format == FormatRaw && v.Size > need {
		err = d.zeroRange(ctx, v, need/extent*extent)
	}
	return v, err
}

// DiscardCopy removes the incomplete destination of a failed or cancelled copy. It holds guest data, so
// zero_on_delete applies. The note says why the volume was kept, if it was.
func (d Deps) DiscardCopy(ctx context.Context, w activation.Work, name string) (note string, err error) {
	var wipe func(model.Volume) error
	if d.ZeroFirst(VGOf(name)) {
		wipe = func(v model.Volume) error {
			err := d.zeroRange(ctx, v, 0)
			if err != nil && !OutcomeUnknown(ctx, err) {
				return InUse("%v", err)
			}
			return err
		}
	}
	return KeptNote(name, d.Engine.RemoveIncomplete(ctx, w, name, wipe))
}
