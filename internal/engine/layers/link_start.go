package layers

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// repair is a volume whose definitions omit backing images that it needs.
type repair struct {
	volume    model.Volume
	unflushed *storage.UnflushedError
}

// CheckStart refuses a start whose definition is ahead of the data, repairs a header that is, and stores the links. images
// are those that the guest holds. If relinked is set, it must acquire its chains again. For an unchanged guest, no program runs.
func (li *Links) CheckStart(ctx context.Context, d *domain.Domain, images []inventory.Image) (relinked bool, failed error) {
	li.mu.Lock()
	delete(li.flushed, d.UUID)
	li.mu.Unlock()
	ctx = view.New(ctx)
	for _, disk := range d.Disks {
		own := slices.DeleteFunc(slices.Clone(images), func(im inventory.Image) bool { return im.Disk != disk.Target })
		failed = errors.Join(failed, li.checkFormats(ctx, disk, own))
		for _, im := range own {
			if !im.Managed || im.Source.Format != storage.Qcow2 {
				continue
			}
			needsLink := im.Role == model.RoleWritable && len(own) > 1
			if !needsLink && len(im.Need.Volume.TagsWith(model.TagLink)) == 0 {
				continue
			}
			changed, err := li.checkImage(ctx, d.UUID, disk, im)
			relinked = relinked || changed
			failed = errors.Join(failed, err)
		}
	}
	return relinked, failed
}

func (li *Links) checkImage(ctx context.Context, uuid string, disk domain.Disk, im inventory.Image) (relinked bool, err error) {
	v := im.Need.Volume
	writable := im.Role == model.RoleWritable
	if _, found, err := storage.LinkOf(v); !found && !writable {
		return false, err
	}
	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, disk)
	depth := slices.IndexFunc(chain, func(l storage.Layer) bool { return l.Volume == v.Name() })
	if depth < 0 {
		return false, nil
	}
	chain = chain[depth:]
	if err != nil && chain[0].Header.Size == 0 && !errors.Is(err, storage.ErrFormat) { // QEMU reports a damaged image
		return false, err
	}
	_, guessed := errors.AsType[*storage.UndeclaredError](err)
	err = s.CheckLink(ctx, v, chain)
	if !writable {
		return false, err
	}
	if unflushed, ok := errors.AsType[*storage.UnflushedError](err); ok { // the link stays in force
		return true, li.restore(ctx, disk, repair{v, unflushed})
	}
	if err != nil || !guarded(disk) || !li.taggable(v) {
		return false, err
	}
	if hidesSource(v, disk) && len(chain) > 1 {
		undeclared := &storage.UnflushedError{Volume: v.Name(), Link: storage.Link{Path: chain[1].Path}, Backing: chain[1:]}
		return false, li.redeclare(disk, repair{v, undeclared})
	}
	if guessed { // FollowLinks stores the format that libvirt chooses
		return false, nil
	}
	return false, li.storeAtStart(ctx, s, uuid, v, chain)
}

// storeAtStart puts the link of a complete chain in force. If the tag is out of date and cannot be changed, as when the
// metadata area is full or another host keeps the lock of the VG, the guest starts without a link. FollowLinks then tries
// again, and raises an alarm.
func (li *Links) storeAtStart(ctx context.Context, s *storage.Scanner, uuid string, v model.Volume, chain []storage.Layer) error {
	old, found, err := storage.LinkOf(v)
	if err != nil {
		return err
	}
	describesChain := found && len(chain) > 1 && s.Describes(old, chain[1].Path, len(chain)-1)
	mustChange := found && !describesChain && !old.Entrusted // it could put back the wrong chain
	storing := ctx
	if !mustChange {
		storing = optional(ctx)
	}

	entrusted, err := li.storeLink(storing, s, v, chain, true)
	switch {
	case err == nil && entrusted:
		return li.mark(ctx, uuid, v)
	case err == nil:
		return nil
	case mustChange:
		return fmt.Errorf("cannot record the backing image of %s: %w", v.Name(), err)
	}

	li.Env.Log.Warn("cannot record the backing image of a volume", "volume", v.Name(), "err", err)
	if describesChain {
		return li.mark(ctx, uuid, v)
	}
	if chain[0].Header.HasRunMark(v) {
		return li.unmark(ctx, v)
	}
	return nil
}

// restore repairs the header, and fails if the definition needs a repair too. A hook cannot make that one.
func (li *Links) restore(ctx context.Context, disk domain.Disk, r repair) error {
	link := r.unflushed.Link
	if err := li.relink(ctx, r.volume, r.unflushed); err != nil {
		return err
	}
	s := li.NewScanner()
	isInChain := slices.ContainsFunc(li.chain(ctx, s, disk), func(l storage.Layer) bool { return s.SameImage(l.Path, link.Path) })
	if isInChain && !hidesSource(r.volume, disk) {
		return nil
	}
	return li.redeclare(disk, r)
}

// hidesSource reports whether a definition leaves the source of an import to the header. libvirt would then relabel that file.
func hidesSource(v model.Volume, disk domain.Disk) bool {
	return v.Importing() && len(disk.Backing) == 0
}

// redeclare asks for the repair of a definition, and returns the refusal of this start.
func (li *Links) redeclare(disk domain.Disk, r repair) error {
	li.mu.Lock()
	li.undeclared = append(li.undeclared, r)
	li.mu.Unlock()
	li.Signals.Kick()
	return api.Errorf(api.KindInUse, "%s still needs its backing image %s, which disk %s omits, as after a block pull that was "+
		"interrupted as it ended; virtlvmd is correcting the definition, so start the guest again in a moment or, if you "+
		"supply its XML, correct the disk's <backingStore>", r.volume.Name(), r.unflushed.Link.Path, disk.Target)
}

// repairDefinitions starts the repairs that refused starts have asked for. After a failure, the next start asks again.
func (li *Links) repairDefinitions(ctx context.Context, workers *env.Workers) {
	li.mu.Lock()
	due := li.undeclared
	li.undeclared = nil
	li.mu.Unlock()
	for _, r := range due {
		workers.Go(ctx, "redeclare "+r.volume.Name(), func(ctx context.Context) {
			if err := li.Redeclare(view.New(ctx), r.volume, r.unflushed); err != nil {
				li.Env.Log.Error("cannot put a backing chain back into the definitions", "volume", r.volume.Name(), "err", err)
			}
		})
	}
}
