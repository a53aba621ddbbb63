package migration

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// admitThin refuses to hand a writable thin volume or a record to a destination whose release predates them.
func (src *Source) admitThin(ctx context.Context, peer string, req api.LendRequest) error {
	if req.Extends {
		return nil
	}
	for _, h := range src.Holds.HoldsBy(req.UUID) {
		if h.Mode != model.ModeEX || h.Phase == model.PhaseEnding {
			continue
		}
		if h.IsRecord() {
			return api.Errorf(api.KindUnsupported, "virtlvm on %s is too old to keep the record of a registered guest; upgrade it first", peer)
		}
		switch v, err := src.Extender.Describe(ctx, h.Target()); {
		case err != nil:
			return err
		case v.Thin():
			return api.Errorf(api.KindUnsupported, "virtlvm on %s is too old to extend the thin volume %s; upgrade it first", peer, h.Name)
		}
	}
	return nil
}
