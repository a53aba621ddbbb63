package layers

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Admit stores a link on a volume that is about to become an overlay of a running guest. A block pull can end before
// FollowLinks has seen the chain, which libvirt does not announce, so the link is provisional.
func (li *Links) Admit(ctx context.Context, d *domain.Domain, v model.Volume, snapshot bool) error {
	if !li.taggable(v) {
		return nil
	}
	link := storage.ProvisionalLink(shortestChain(d))
	if !snapshot {
		var needed bool
		var err error
		if link, needed, err = li.linkOfHotPlug(ctx, v); !needed {
			return err
		}
	}
	return li.admitting(ctx, d.UUID, func() error {
		v, err := li.reread(view.New(ctx), v)
		if err == nil {
			err = li.replace(ctx, v, link.Tag(v))
		}
		if err != nil {
			return fmt.Errorf("cannot record the new overlay on the shared storage: %w", err)
		}
		return nil
	})
}

// AdmitLower stores the link of the backing image at a depth of a disk, whose header a block commit may be about to rewrite.
func (li *Links) AdmitLower(ctx context.Context, d *domain.Domain, disk domain.Disk, depth int) error {
	tops := li.topImages(d)
	i := slices.IndexFunc(tops, func(top topImage) bool { return top.disk.Target == disk.Target })
	const committedAndBase = 2
	if i < 0 || len(disk.Backing) < depth+committedAndBase {
		return nil
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, disk)
	if len(chain) <= depth+1 {
		return err
	}
	link, err := s.NewLink(ctx, chain[depth:])
	if err != nil || !link.InHeader { // libvirt changes a definition only after the flush
		return err
	}
	v, err := li.reread(view.New(ctx), tops[i].volume)
	if err == nil {
		err = li.SetTags(ctx, v, []string{storage.LowerLink{Link: link, Overlay: chain[depth].Path}.Tag(v)}, nil)
	}
	if err != nil {
		return fmt.Errorf("cannot record the backing chain on the shared storage: %w", err)
	}
	return nil
}

// shortestChain returns the fewest backing images that the overlay of a snapshot can have.
func shortestChain(d *domain.Domain) int {
	var depths []int
	for _, disk := range d.Disks {
		if guarded(disk) {
			depths = append(depths, len(disk.Backing)+1)
		}
	}
	if len(depths) == 0 {
		return 1
	}
	return slices.Min(depths)
}

// linkOfHotPlug reads only the volume's own header, because the disk may be raw, and its contents the guest's.
func (li *Links) linkOfHotPlug(ctx context.Context, v model.Volume) (link storage.Link, needed bool, err error) {
	old, found, err := storage.LinkOf(v)
	if err != nil || (found && !old.Entrusted) {
		return link, false, err
	}
	s := li.NewScanner()
	chain, err := s.Chain(ctx, []api.Image{s.Image(byHeaders(v).Source)}, true)
	if errors.Is(err, storage.ErrFormat) {
		return link, false, nil
	}
	backing := chain[0].Header.Backing
	if err != nil || backing == "" {
		return link, false, err
	}
	if found && s.SameImage(backing, old.Path) {
		old.Entrusted = false
		return old, true, nil
	}
	return storage.ProvisionalLink(1), true, nil
}

// Withdraw removes the provisional links of the volumes that have not become overlays. finished reports whether d shows
// the result of all admissions.
func (li *Links) Withdraw(ctx context.Context, d *domain.Domain, finished func() bool) error {
	return li.admitting(ctx, d.UUID, func() error {
		if !finished() {
			return nil
		}
		ctx := view.New(ctx)
		tops := li.topImages(d)
		for _, h := range li.Holds.HoldsBy(d.UUID) {
			isTop := slices.ContainsFunc(tops, func(top topImage) bool { return top.volume.ID == h.Volume })
			exclusive := h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
			if isTop || !exclusive {
				continue
			}
			if err := li.withdraw(ctx, h.Target()); err != nil {
				return err
			}
		}
		return nil
	})
}

func (li *Links) withdraw(ctx context.Context, v model.Volume) error {
	v, err := li.reread(ctx, v)
	if err != nil || !storage.HasProvisionalLink(v) {
		return err
	}
	return li.replace(ctx, v)
}

// admitting orders Admit and Withdraw. It does not wait for FollowLinks, which calls libvirt.
func (li *Links) admitting(ctx context.Context, uuid string, do func() error) error {
	return li.turns.Do(ctx, li.Env.Resumed, "admission "+uuid, struct{}{}, func(batch.Take[struct{}]) error { return do() })
}
