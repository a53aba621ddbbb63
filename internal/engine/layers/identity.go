package layers

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
)

// passIdentity gives the new top layer of a disk the stored identity of the layer that an edit has retired. No start depends on
// that, so a failure is only logged.
func (gu *Guard) passIdentity(ctx context.Context, c change, chain []layer, e edit) {
	retires := slices.Contains(e.add, model.TagSuperseded) || slices.Contains(e.add, model.TagFrozen)
	hasOwnTopVolume := len(chain) > 0 && chain[0].depth == 0 && !chain[0].Template()
	if !retires || !hasOwnTopVolume {
		return
	}
	former, err := gu.Resolver.Catalog.ResolveName(ctx, e.volume.Name())
	tags, outdated := former.TagsWith(model.TagDisk), chain[0].TagsWith(model.TagDisk)
	if err == nil && len(tags) == 1 && !slices.Contains(outdated, tags[0]) {
		err = gu.apply(ctx, c.guest, edit{chain[0].Volume, tags, outdated})
	}
	if err != nil {
		gu.Log.Warn("cannot pass on the identity of a disk", "guest", c.guest.Name, "volume", chain[0].Name(), "err", err)
	}
}
