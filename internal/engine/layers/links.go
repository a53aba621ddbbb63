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
	FlushDisks func(ctx context.Context, uuid string) error
	Redeclare  Redeclarer

	turns batch.Queue[struct{}] // by guest

	mu sync.Mutex
	// flushed is, by guest, what each top image is known to need below it. It also covers those that have no tags.
	flushed map[string]backingImages
	// undeclared contains the volumes that wait for Redeclare.
	undeclared []repair
}

// Redeclarer gives the definitions that have a volume as a disk its complete chain.
type Redeclarer func(context.Context, model.Volume, *storage.UnflushedError) error

// store makes the link of a volume that of a chain, whose data must be complete on the storage.
func (li *Links) store(ctx context.Context, s *storage.Scanner, v model.Volume, chain []storage.Layer) error {
	obsolete, err := s.ObsoleteLowerLinks(v, chain)
	if err == nil && len(obsolete) > 0 {
		err = li.SetTags(ctx, v, nil, obsolete)
	}
	if err != nil {
		return err
	}
	if len(chain) == 1 {
		return li.replace(ctx, v)
	}
	old, _, err := storage.LinkOf(v)
	if err != nil {
		return err
	}
	link, err := s.NewLink(ctx, chain)
	if err != nil {
		return err
	}
	if s.SameImage(old.Path, link.Path) && !old.Entrusted { // a pull may have just changed the header
		link.InHeader = link.InHeader || old.InHeader
	}
	return li.replace(ctx, v, link.Tag(v))
}

// replace makes tags the only link tags of a volume.
func (li *Links) replace(ctx context.Context, v model.Volume, tags ...string) error {
	old := v.TagsWith(storage.TagLink)
	if slices.Equal(old, tags) {
		return nil
	}
	return li.SetTags(ctx, v, tags, slices.DeleteFunc(old, func(tag string) bool { return slices.Contains(tags, tag) }))
}

// current reports whether the link of a volume needs no update for the given backing images.
func current(s *storage.Scanner, v model.Volume, backing []domain.Source) bool {
	if len(backing) == 0 {
		return len(v.TagsWith(storage.TagLink)) == 0
	}
	link, found, err := storage.LinkOf(v)
	return err == nil && found && s.Describes(link, s.Image(backing[0]).Path, len(backing))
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

// Entrust prepares the volumes that an administrator or a process holds for writing. Their programs read only headers, which
// must therefore be right, and may replace the images, to which no chain must then be added.
func (li *Links) Entrust(ctx context.Context, owner string) error {
	for _, h := range li.Holds.HoldsBy(owner) {
		inUse := slices.ContainsFunc(li.Holds.HoldsOf(h.Volume), func(o model.Hold) bool {
			return model.IsGuest(o.Owner) && o.Phase != model.PhaseEnding
		})
		if h.Role != model.RoleWritable || h.Phase != model.PhaseHeld || inUse {
			continue
		}
		if v, listed := li.Resolver.Catalog.LastListed(h.Target()); listed && len(v.TagsWith(storage.TagLink)) == 0 {
			continue
		}
		if err := li.entrust(view.New(ctx), h.Target()); err != nil {
			return err
		}
	}
	return nil
}

func (li *Links) entrust(ctx context.Context, v model.Volume) error {
	v, err := li.reread(ctx, v)
	if err != nil {
		return err
	}
	link, found, err := storage.LinkOf(v)
	if err != nil || link.Entrusted {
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
	err = s.CheckLink(ctx, v, li.chain(ctx, s, byHeaders(v)))
	if unflushed, found := errors.AsType[*storage.UnflushedError](err); found {
		err = li.relink(ctx, v, unflushed)
	}
	if err != nil {
		return err
	}
	link.Entrusted = true
	return li.replace(ctx, v, link.Tag(v))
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
