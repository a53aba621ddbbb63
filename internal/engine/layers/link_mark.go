package layers

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
)

// markedImage is a top image that the QEMU of a guest has opened, or is about to open, with the run mark.
type markedImage struct {
	guest  string
	volume model.VolumeID
}

// mark puts the entrusted link of a volume in force for a start.
func (li *Links) mark(ctx context.Context, uuid string, v model.Volume) error {
	if err := storage.SetRunMark(ctx, li.device(v), v); err != nil {
		return fmt.Errorf("cannot write to the header of %s: %w", v.Name(), err)
	}
	li.noteMarked(uuid, v)
	return nil
}

// unmark lets the header of a closed volume overrule its entrusted link.
func (li *Links) unmark(ctx context.Context, v model.Volume) error {
	li.mu.Lock()
	maps.DeleteFunc(li.marked, func(m markedImage, _ bool) bool { return m.volume == v.ID })
	li.mu.Unlock()
	if err := storage.ClearRunMark(ctx, li.device(v)); err != nil {
		return fmt.Errorf("cannot write to the header of %s: %w", v.Name(), err)
	}
	return nil
}

func (li *Links) device(v model.Volume) string {
	return li.Resolver.Disks.Resolver.Root + "/dev/" + v.Name()
}

func (li *Links) noteMarked(uuid string, v model.Volume) {
	li.mu.Lock()
	defer li.mu.Unlock()
	if li.marked == nil {
		li.marked = map[markedImage]bool{}
	}
	li.marked[markedImage{uuid, v.ID}] = true
}

// knownMarked spares Due a read of the header.
func (li *Links) knownMarked(uuid string, v model.Volume) bool {
	li.mu.Lock()
	defer li.mu.Unlock()
	return li.marked[markedImage{uuid, v.ID}]
}

// forgetMarks drops what is known about the images that their guests have released.
func (li *Links) forgetMarks() {
	held := map[markedImage]bool{}
	for h := range li.Holds.All() {
		if h.Phase != model.PhaseEnding {
			held[markedImage{h.Owner, h.Volume}] = true
		}
	}
	li.mu.Lock()
	defer li.mu.Unlock()
	maps.DeleteFunc(li.marked, func(m markedImage, _ bool) bool { return !held[m] })
}

// Prepare gives the overlays that a command has created an entrusted link, so that their first start changes no tag.
// holds are those of the command. Whatever fails is left to that start.
func (li *Links) Prepare(ctx context.Context, key string, holds []model.Hold) {
	for _, h := range holds {
		if v, listed := li.Resolver.Catalog.LastListed(h.Target()); listed {
			tolerate.Warn(ctx, "record the backing image of "+v.Name(), li.prepare(view.New(ctx), key, h, v))
		}
	}
}

func (li *Links) prepare(ctx context.Context, key string, h model.Hold, v model.Volume) error {
	tags, err := li.FirstLink(ctx, key, h, v)
	if err != nil || len(tags) == 0 {
		return err
	}
	return li.replace(ctx, v, tags...)
}

// FirstLink returns the tag that Prepare would give the volume of a command's hold, if any.
func (li *Links) FirstLink(ctx context.Context, key string, h model.Hold, v model.Volume) (tags []string, _ error) {
	isNewImage := v.HasTag(model.TagCommand+key) && v.Format() == storage.Qcow2
	isIdle := h.Phase == model.PhaseHeld && h.Mode == model.ModeEX && !li.usedByGuest(h.Volume)
	mayHaveLink := storage.CanHaveLink(v) && !v.HasTag(model.TagScratch) && li.taggable(v)
	if !isNewImage || !isIdle || !mayHaveLink {
		return nil, nil
	}
	if _, found, err := storage.LinkOf(v); found || err != nil {
		return nil, err
	}

	s := li.NewScanner()
	chain, err := s.DiskChain(ctx, byHeaders(v))
	if err != nil || len(chain) < 2 {
		return nil, nil //nolint:nilerr // only a definition may know the chain
	}
	link, err := s.NewLink(ctx, chain)
	if err != nil || !link.CanBeEntrusted() {
		return nil, err
	}
	link.Entrusted = true
	return []string{link.Tag(v)}, nil
}

func (li *Links) usedByGuest(id model.VolumeID) bool {
	return slices.ContainsFunc(li.Holds.HoldsOf(id), func(h model.Hold) bool { return model.IsGuest(h.Owner) && h.Phase != model.PhaseEnding })
}

type optionalKey struct{}

// optional returns a context in which a change of a link fails instead of waiting for the lock of the VG.
func optional(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionalKey{}, true)
}

func (li *Links) setTags(ctx context.Context, v model.Volume, add, del []string) error {
	if ctx.Value(optionalKey{}) != nil {
		if err := li.CheckFree(ctx, v.VG); err != nil {
			return err
		}
	}
	return li.SetTags(ctx, v, add, del)
}
