package layers

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Stopped updates the links of a guest that has stopped. After a block pull that FollowLinks has not seen, the former
// backing images become free, or the header is repaired if data is missing. An intact header overrules the link from now
// on, because an image that somebody writes over the volume would look like an unflushed pull. Whatever fails is left to
// the next start.
func (li *Links) Stopped(ctx context.Context, uuid string) {
	hasStopped := func() (bool, error) { // libvirt also reports the end of a refused start
		_, err := li.observe(uuid)
		if errors.Is(err, errStopped) {
			return true, nil
		}
		return false, err
	}
	for _, h := range li.Holds.HoldsBy(uuid) {
		v, listed := li.Resolver.Catalog.LastListed(h.Target())
		if !listed || h.Phase != model.PhaseHeld || h.Mode != model.ModeEX {
			continue
		}
		li.warnIfKept(v, li.storeClosed(optional(view.New(ctx)), uuid, v, hasStopped))
	}
}

// Closed is Stopped for a volume that a running guest no longer uses, such as a detached disk or the target of a finished copy.
// awaited reports whether it has been admitted again.
func (li *Links) Closed(ctx context.Context, uuid string, v model.Volume, awaited func() bool) {
	unused := func() (bool, error) {
		d, err := li.status(uuid)
		if err != nil || awaited() {
			return false, err
		}
		return !li.uses(d, v), nil
	}
	err := li.admitting(ctx, uuid, func() error {
		v, listed := li.Resolver.Catalog.LastListed(v)
		if !listed || v.Retired() {
			return nil
		}
		return li.storeClosed(view.New(ctx), uuid, v, unused)
	})
	if !errors.Is(err, errStopped) {
		li.warnIfKept(v, err)
	}
}

// uses reports whether a volume is an image of a guest or of one of its jobs.
func (li *Links) uses(d *domain.Domain, v model.Volume) bool {
	isVolume := func(im domain.Image) bool { return Name(li.Resolver, im.Source) == model.NameImage(v.Name()) }
	return slices.ContainsFunc(d.Disks, func(disk domain.Disk) bool { return slices.ContainsFunc(disk.Images(), isVolume) })
}

func (li *Links) warnIfKept(v model.Volume, err error) {
	if err != nil {
		li.Env.Log.Warn("a volume keeps its former backing image until its next start", "volume", v.Name(), "err", err)
	}
}

// storeClosed updates the link of a volume if closed confirms that QEMU has given it up.
func (li *Links) storeClosed(ctx context.Context, uuid string, v model.Volume, closed func() (bool, error)) error {
	link, found, err := storage.LinkOf(v)
	if err != nil {
		return err
	}
	if !found && li.knownMarked(uuid, v) { // a complete pull has ended the link
		if confirmed, err := closed(); !confirmed {
			return err
		}
		return li.unmark(ctx, v)
	}
	if !found || !link.CanBeEntrusted() {
		return nil
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(view.ForDisplay(ctx), byHeaders(v)) // its images are locked, and a stop must not wait for the VG
	if err != nil || link.Suspended(v, chain[0].Header) {
		return err
	}
	if confirmed, err := closed(); !confirmed {
		return err
	}
	if len(chain) > link.Depth {
		return li.prepareForExternalWriter(ctx, v)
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
	if _, err := li.storeLink(ctx, s, v, chain, true); err != nil {
		return err
	}
	return li.unmark(ctx, v)
}
