package migration

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
)

// admitThin refuses to hand a writable thin volume to a destination that cannot extend it.
func (src *Source) admitThin(ctx context.Context, peer string, req api.LendRequest) error {
	if req.Extends {
		return nil
	}
	for _, h := range src.Holds.HoldsBy(req.UUID) {
		if h.Mode != model.ModeEX || h.Phase == model.PhaseEnding {
			continue
		}
		switch v, err := src.Extender.Describe(ctx, h.Target()); {
		case err != nil:
			return err
		case v.Thin():
			return api.NewError(api.KindUnsupported, fmt.Sprintf("virtlvm on %s is too old to extend the thin volume %s; upgrade it first", peer, h.Name))
		}
	}
	return nil
}
