package layers

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
)

// Stopped updates the links of a guest that has stopped. After a block pull that FollowLinks has not seen, the former
// backing images become free, or the header is repaired if data is missing. An intact header overrules the link from now
// on, because an image that somebody writes over the volume would look like an unflushed pull. Whatever fails is left to
// the next start.
func (li *Links) Stopped(ctx context.Context, uuid string) {
	for _, h := range li.Holds.HoldsBy(uuid) {
		v, listed := li.Resolver.Catalog.LastListed(h.Target())
		if !listed || h.Phase != model.PhaseHeld || h.Mode != model.ModeEX {
			continue
		}
		if err := li.storeAtStop(view.New(ctx), uuid, v); err != nil {
			li.Env.Log.Warn("a volume keeps its former backing image until its next start", "volume", v.Name(), "err", err)
		}
	}
}

func (li *Links) storeAtStop(ctx context.Context, uuid string, v model.Volume) error {
	link, found, err := storage.LinkOf(v)
	if !found || !link.InHeader || link.Manual || link.Entrusted {
		return err
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, byHeaders(v))
	if err != nil {
		return err
	}
	if _, err := li.observe(uuid); !errors.Is(err, errStopped) { // libvirt also reports the end of a refused start
		return err
	}
	if len(chain) > link.Depth {
		return li.entrust(ctx, v)
	}
	if v, err = li.reread(ctx, v); err != nil {
		return err
	}
	err = s.CheckLink(ctx, v, chain)
	if unflushed, ok := errors.AsType[*storage.UnflushedError](err); ok {
		return li.relink(ctx, v, unflushed)
	}
	if err != nil {
		return err
	}
	return li.store(ctx, s, v, chain)
}
