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
		if link, needed, err = li.linkOfDiskOrCopy(ctx, d, v); !needed {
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

// AdmitBase stores the link of the volume at a depth of a disk, which a block commit may be about to make the top image.
func (li *Links) AdmitBase(ctx context.Context, disk domain.Disk, depth int, v model.Volume) error {
	if depth == len(disk.Backing) || !li.taggable(v) {
		return nil
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, disk)
	if len(chain) <= depth+1 {
		return err
	}
	v, err = li.reread(view.New(ctx), v)
	if err == nil {
		err = li.store(ctx, s, v, chain[depth:])
	}
	if err != nil {
		return fmt.Errorf("cannot record the backing chain on the shared storage: %w", err)
	}
	return nil
}

// AdmitParent prepares the backing volume whose header a block commit is about to rewrite. Its own link would be outdated
// afterwards, so only that of AdmitLower may describe it.
func (li *Links) AdmitParent(ctx context.Context, d *domain.Domain, disk domain.Disk, v model.Volume) error {
	if !li.taggable(v) {
		return nil
	}
	if err := li.CheckLowerCommit(d, disk, model.NameImage(v.Name())); err != nil {
		return err
	}
	v, err := li.reread(view.New(ctx), v)
	if err != nil {
		return err
	}
	return li.replace(ctx, v)
}

// CheckLowerCommit refuses a block commit below a backing image if no volume can store the link of AdmitLower.
func (li *Links) CheckLowerCommit(d *domain.Domain, disk domain.Disk, parent model.ImageName) error {
	if _, found := li.topOf(d, disk); found {
		return nil
	}
	return fmt.Errorf("the top image of disk %s is not on a managed volume, so a commit below %s could not be undone after a "+
		"failure; commit the top image first, with 'virsh blockcommit --active --shallow --pivot'", disk.Target, parent)
}

// topOf returns the volume that stores the links of a disk.
func (li *Links) topOf(d *domain.Domain, disk domain.Disk) (v model.Volume, found bool) {
	for _, top := range li.topImages(d) {
		if top.disk.Target == disk.Target {
			return top.volume, true
		}
	}
	return v, false
}

// AdmitLower stores the link of the backing image at a depth of a disk, whose header a block commit may be about to rewrite.
func (li *Links) AdmitLower(ctx context.Context, d *domain.Domain, disk domain.Disk, depth int) error {
	top, found := li.topOf(d, disk)
	const committedAndBase = 2
	if !found || len(disk.Backing) < depth+committedAndBase {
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
	v, err := li.reread(view.New(ctx), top)
	if err == nil {
		err = li.setTags(ctx, v, []string{storage.LowerLink{Link: link, Overlay: chain[depth].Path}.Tag(v)}, nil)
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

// linkOfBlank returns the link of a volume without an image, on which libvirt may create the target of a shallow copy.
func linkOfBlank(d *domain.Domain) (link storage.Link, needed bool) {
	var depths []int
	for _, disk := range d.Disks {
		if guarded(disk) && len(disk.Backing) > 0 {
			depths = append(depths, len(disk.Backing))
		}
	}
	if len(depths) == 0 {
		return link, false
	}
	return storage.ProvisionalLink(slices.Min(depths)), true
}

// linkOfDiskOrCopy reads only the volume's own header, because a hot-plugged disk may be raw, and its contents the guest's.
func (li *Links) linkOfDiskOrCopy(ctx context.Context, d *domain.Domain, v model.Volume) (link storage.Link, needed bool, err error) {
	old, found, err := storage.LinkOf(v)
	if err != nil || (found && !old.Entrusted) {
		return link, false, err
	}
	s := li.NewScanner()
	chain, err := s.Chain(ctx, []api.Image{s.Image(byHeaders(v).Source)}, true)
	if errors.Is(err, storage.ErrFormat) {
		link, needed = linkOfBlank(d)
		return link, needed, nil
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

// Withdraw removes the provisional links of the volumes that have not become overlays, and makes those of the targets of
// copies final. finished reports whether libvirt has ended the operations of all admissions.
func (li *Links) Withdraw(ctx context.Context, uuid string, finished func() bool) error {
	return li.admitting(ctx, uuid, func() error {
		if !finished() {
			return nil
		}
		d, err := li.status(uuid) // an earlier one may show a copy whose target Closed has handled
		if errors.Is(err, errStopped) {
			return nil
		}
		if err != nil {
			return err
		}
		ctx := view.New(ctx)
		tops := li.topImages(d)
		for _, h := range li.Holds.HoldsBy(d.UUID) {
			isTop := slices.ContainsFunc(tops, func(top topImage) bool { return top.volume.ID == h.Volume })
			exclusive := h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
			if isTop || !exclusive {
				continue
			}
			update := li.withdraw
			if li.isCopyTarget(d, h.Target()) {
				update = li.storeOfCopy
			}
			if err := update(ctx, h.Target()); err != nil {
				return err
			}
		}
		return nil
	})
}

// isCopyTarget reports whether a block copy writes a qcow2 image to a volume.
func (li *Links) isCopyTarget(d *domain.Domain, v model.Volume) bool {
	return slices.ContainsFunc(d.Disks, func(disk domain.Disk) bool {
		if disk.Mirror == nil || disk.Mirror.Format != storage.Qcow2 {
			return false
		}
		target := Name(li.Resolver, *disk.Mirror)
		isBase := slices.ContainsFunc(disk.Backing, func(s domain.Source) bool { return Name(li.Resolver, s) == target })
		return !isBase && target == model.NameImage(v.Name())
	})
}

// storeOfCopy gives the target of a copy the link in its header, because libvirt announces neither the pivot nor a pull after it.
func (li *Links) storeOfCopy(ctx context.Context, v model.Volume) error {
	v, err := li.reread(ctx, v)
	if err != nil || !li.taggable(v) {
		return err
	}
	if _, ofCommand := v.HasTagOf(model.TagIncomplete); ofCommand {
		return nil
	}
	s := li.NewScanner()
	return li.store(ctx, s, v, li.chain(ctx, s, byHeaders(v)))
}

func (li *Links) withdraw(ctx context.Context, v model.Volume) error {
	v, err := li.reread(ctx, v)
	if err != nil || !storage.HasProvisionalLink(v) {
		return err
	}
	return li.replace(ctx, v)
}

// admitting orders Admit, Withdraw and Closed. It does not wait for FollowLinks, which calls libvirt.
func (li *Links) admitting(ctx context.Context, uuid string, do func() error) error {
	return li.turns.Do(ctx, li.Env.Resumed, "admission "+uuid, struct{}{}, func(batch.Take[struct{}]) error { return do() })
}
