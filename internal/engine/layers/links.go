package layers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// Links keeps a block pull from losing data; see storage.Link. It stores the link of each top image before QEMU can pull
// into it, changes that link only after a flush, and puts the backing image back if the flush never came.
//
// The link of an overlay is normally stored once, as entrusted. A start then only sets the run mark in the image, and a
// stop clears it, so neither writes the metadata of the VG. An image that QEMU has opened without the mark gets a link that
// is always in force, until it is closed.
type Links struct {
	Env      *env.Env
	Signals  *env.Signals
	Holds    *hold.Table
	Health   *health.Board
	Resolver *inventory.Resolver
	Guests   env.Guests
	// NewScanner returns a scanner that activates no volume.
	NewScanner func() *storage.Scanner
	SetTags    func(ctx context.Context, v model.Volume, add, del []string) error
	// CheckFree is locking.Contention.CheckFree.
	CheckFree  func(ctx context.Context, vg string) error
	FlushDisks func(ctx context.Context, uuid string) error
	Redeclare  Redeclarer

	turns batch.Queue[struct{}] // by guest

	mu sync.Mutex
	// flushed is, by guest, what each top image is known to need below it. It also covers those that have no tags.
	flushed map[string]backingImages
	marked  map[markedImage]bool
	// undeclared contains the volumes that wait for Redeclare.
	undeclared []repair
}

// Redeclarer gives the definitions that have a volume as a disk its complete chain.
type Redeclarer func(context.Context, model.Volume, *storage.UnflushedError) error

// store makes the link of a volume that of a chain, whose data must be complete on the storage. The link is entrusted if the
// top image has the run mark.
func (li *Links) store(ctx context.Context, s *storage.Scanner, v model.Volume, chain []storage.Layer) error {
	_, err := li.storeLink(ctx, s, v, chain, chain[0].Header.HasRunMark(v))
	return err
}

// storeLink is store for a caller that decides whether the link may be entrusted. It reports whether it is.
func (li *Links) storeLink(
	ctx context.Context, s *storage.Scanner, v model.Volume, chain []storage.Layer, mayEntrust bool,
) (entrusted bool, _ error) {
	obsolete, err := s.ObsoleteLowerLinks(v, chain)
	if err == nil && len(obsolete) > 0 {
		err = li.setTags(ctx, v, nil, obsolete)
	}
	if err != nil {
		return false, err
	}
	if len(chain) == 1 {
		return false, li.replace(ctx, v)
	}
	old, _, err := storage.LinkOf(v)
	if err != nil {
		return false, err
	}
	link, err := s.NewLink(ctx, chain)
	if err != nil {
		return false, err
	}
	if s.SameImage(old.Path, link.Path) && !old.Suspended(v, chain[0].Header) { // a pull may have just changed the header
		link.InHeader = link.InHeader || old.InHeader
	}
	link.Entrusted = mayEntrust && link.CanBeEntrusted()
	return link.Entrusted, li.replace(ctx, v, link.Tag(v))
}

// replace makes tags the only link tags of a volume.
func (li *Links) replace(ctx context.Context, v model.Volume, tags ...string) error {
	old := v.TagsWith(model.TagLink)
	if slices.Equal(old, tags) {
		return nil
	}
	return li.setTags(ctx, v, tags, slices.DeleteFunc(old, func(tag string) bool { return slices.Contains(tags, tag) }))
}

// current reports whether the link of a running guest's volume needs no update for the given backing images.
func (li *Links) current(s *storage.Scanner, uuid string, v model.Volume, backing []domain.Source) bool {
	if len(backing) == 0 {
		return len(v.TagsWith(model.TagLink)) == 0
	}
	link, found, err := storage.LinkOf(v)
	if err != nil || !found || !s.Describes(link, s.Image(backing[0]).Path, len(backing)) {
		return false
	}
	if !link.Entrusted {
		return true
	}
	isPresentForm := v.HasTag(link.Tag(v)) // release 0.4.0 would ignore its own form after a failure
	return isPresentForm && li.knownMarked(uuid, v)
}

func (li *Links) taggable(v model.Volume) bool { return li.Resolver.Scope.CheckMutable(v.VG) == nil }

// reread returns a volume with its present tags.
func (li *Links) reread(ctx context.Context, v model.Volume) (model.Volume, error) {
	now, err := li.Resolver.Catalog.ResolveName(ctx, v.Name())
	if err == nil && now.ID != v.ID {
		err = fmt.Errorf("%s was renamed or replaced", v.Name())
	}
	return now, err
}

// relink repairs a header in the chain of a volume that is held exclusively, and that nothing has open. The gate admits a
// commit only on backing images without other overlays.
func (li *Links) relink(ctx context.Context, v model.Volume, unflushed *storage.UnflushedError) error {
	link := unflushed.Link
	if !link.InHeader {
		return nil
	}
	if err := storage.Relink(ctx, li.Resolver.Disks.Resolver.Root+unflushed.HeaderPath(), link); err != nil {
		return fmt.Errorf("cannot put the backing image %s back into the header of %s: %w", link.Path, unflushed.HeaderPath(), err)
	}
	li.Health.Event(api.EventGuest, v.Name(), "put the backing image "+link.Path+" back under "+v.Name()+" after an unflushed block job")
	return nil
}

// PrepareForExternalWriter prepares the volumes that an administrator or a process holds for writing. Their programs read only
// headers, which must therefore be right, and may replace the images, to which no chain must then be added.
func (li *Links) PrepareForExternalWriter(ctx context.Context, owner string) error {
	_, _, isCommand := model.CommandOf(owner)
	for _, h := range li.Holds.HoldsBy(owner) {
		if h.Role != model.RoleWritable || h.Phase != model.PhaseHeld || li.usedByGuest(h.Volume) {
			continue
		}
		if !isCommand {
			if err := li.expose(ctx, h.Target()); err != nil {
				return err
			}
		}
		if v, listed := li.Resolver.Catalog.LastListed(h.Target()); listed && len(v.TagsWith(model.TagLink)) == 0 {
			continue
		}
		if err := li.prepareForExternalWriter(view.New(ctx), h.Target()); err != nil {
			return err
		}
	}
	return nil
}

// prepareForExternalWriter suspends the link of a volume that nothing has open.
func (li *Links) prepareForExternalWriter(ctx context.Context, v model.Volume) error {
	v, err := li.reread(ctx, v)
	if err != nil {
		return err
	}
	link, found, err := storage.LinkOf(v)
	if err != nil {
		return err
	}
	if !found {
		return li.replace(ctx, v)
	}
	if !link.InHeader { // nothing will show whether the image was replaced
		link.Manual = true
		return li.replace(ctx, v, link.Tag(v))
	}
	s := li.NewScanner()
	chain := li.chain(ctx, s, byHeaders(v))
	err = s.CheckLink(ctx, v, chain)
	if unflushed, found := errors.AsType[*storage.UnflushedError](err); found {
		err = li.relink(ctx, v, unflushed)
	}
	if err != nil {
		return err
	}
	if !link.Entrusted {
		link.Entrusted = true
		if err := li.replace(ctx, v, link.Tag(v)); err != nil {
			return err
		}
	}
	if err := li.unmark(ctx, v); !errors.Is(err, storage.ErrFormat) { // another kind of image has no mark
		return err
	}
	return nil
}

// byHeaders returns a disk on a volume whose chain only the headers determine.
func byHeaders(v model.Volume) domain.Disk {
	return domain.Disk{Source: domain.Source{Path: "/dev/" + v.Name(), Format: storage.Qcow2}}
}

// chain returns the layers of a disk as far as they can be read. QEMU reports an image that it cannot open either, and the
// link to any other unreadable one becomes manual.
func (li *Links) chain(ctx context.Context, s *storage.Scanner, disk domain.Disk) []storage.Layer {
	chain, err := s.DiskChain(ctx, disk)
	if err != nil {
		li.Env.Log.Debug("cannot read a whole backing chain", "image", disk.Source.String(), "err", err)
	}
	return chain
}
