package layers

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
)

// Stopped updates the links of a guest that has stopped between a block pull and FollowLinks, so that its former backing
// images become free. If data is missing, it repairs the header instead, which a start on a host with an earlier release
// would not do. Without such a pull, no program runs. Whatever fails is left to the next start.
func (li *Links) Stopped(ctx context.Context, uuid string) {
	for _, h := range li.Holds.HoldsBy(uuid) {
		v, listed := li.Resolver.Catalog.LastListed(h.Target())
		if !listed || h.Phase != model.PhaseHeld || h.Mode != model.ModeEX {
			continue
		}
		if err := li.storeIfPulled(view.New(ctx), uuid, v); err != nil {
			li.Env.Log.Warn("a volume keeps its former backing image until its next start", "volume", v.Name(), "err", err)
		}
	}
}

func (li *Links) storeIfPulled(ctx context.Context, uuid string, v model.Volume) error {
	link, found, err := storage.LinkOf(v)
	if !found || !link.InHeader || link.Manual {
		return err
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, byHeaders(v))
	if err != nil || len(chain) > link.Depth {
		return err
	}
	if _, err := li.observe(uuid); !errors.Is(err, errStopped) { // libvirt also reports the end of a refused start
		return err
	}
	if v, err = li.reread(ctx, v); err != nil {
		return err
	}
	err = s.CheckLink(ctx, v, chain)
	if unflushed, ok := errors.AsType[*storage.UnflushedError](err); ok {
		return li.relink(ctx, v, unflushed.Link)
	}
	if err != nil {
		return err
	}
	return li.store(ctx, s, v, chain)
}
