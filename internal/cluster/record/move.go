package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// ErrMoved is the result of locking a record that has just been superseded.
var ErrMoved = api.NewError(api.KindUnknown, "the record has moved to another volume group; try again")

// MoveTo writes the next generation to a new volume in a VG, and ends the use of this Writer. The commit point is the
// superseded tag on the old volume. Until then, the new one is not tagged as a record.
func (wr *Writer) MoveTo(ctx context.Context, vg string) error {
	s, old := wr.store, wr.Volume
	payload, err := pack(wr.Sections)
	if err != nil {
		return err
	}
	v, err := wr.destination(ctx, vg)
	if err != nil {
		return err
	}
	next, h := Writer{Record: Record{Volume: v}, store: s, work: wr.work}, newHeader(v.ID.LV)
	h.Generation = wr.Generation
	h = h.next(wr.Name, payload)
	if err := next.grow(ctx, h.end()); err != nil {
		return err
	}
	if _, err := withDevice(ctx, s.path(v), func(d device) (map[string][]byte, error) {
		if err := commit(d, h, payload, 0); err != nil {
			return nil, err
		}
		return readSections(d, h)
	}); err != nil {
		return fmt.Errorf("cannot write the record %s: %w", v.Name(), err)
	}
	if err := s.Engine.Retag(ctx, wr.work, old, []string{model.TagSuperseded}, nil); err != nil {
		return err
	}
	_, err = s.locate(ctx, wr.UUID, "")
	return err
}

// destination creates the new volume, or takes that of an interrupted move.
func (wr *Writer) destination(ctx context.Context, vg string) (model.Volume, error) {
	e, name := wr.store.Engine, VolumeName(vg, wr.UUID)
	all, err := e.Inventory(ctx, vg)
	if slices.ContainsFunc(all, func(v model.Volume) bool { return v.CopyOf(wr.Volume) }) {
		return e.Acquire(ctx, wr.work, name, model.RoleMirror)
	}
	extent, _, unread := e.ExtentSize(ctx, vg)
	if err := cmp.Or(err, unread); err != nil {
		return model.Volume{}, err
	}
	if all, err = e.ManagedVolumes(ctx); err != nil {
		return model.Volume{}, err
	}
	for _, v := range all { // there must be only one successor
		if v.CopyOf(wr.Volume) {
			return v, api.Errorf(api.KindInUse, "an interrupted move has left %s; move the record to %s first, or remove that volume with lvremove", v.Name(), v.VG)
		}
	}
	return e.CreateComplete(ctx, wr.work, name, roundUp(InitialSize, extent), model.TagCopyOf+wr.Volume.ID.LV, model.TagShared)
}

// Successor returns the volume to which a superseded record has moved. Any host completes its tags, so that the guest
// can start even if the host of the move has failed.
func (s Store) Successor(ctx context.Context, old model.Volume) (model.Volume, error) {
	all, err := s.Engine.ManagedVolumes(ctx)
	i := slices.IndexFunc(all, func(v model.Volume) bool { return v.CopyOf(old) })
	if i < 0 {
		return old, cmp.Or(err, error(api.Errorf(api.KindLocking, "the record %s has moved to a volume group that this host lacks; %s", old.Name(), seeManual)))
	}
	v := all[i]
	if _, tagged := v.HasTagOf(model.TagRecord); tagged {
		return v, nil
	}
	tags := slices.DeleteFunc(slices.Clone(old.Tags), func(tag string) bool {
		return tag == model.TagSuperseded || strings.HasPrefix(tag, model.TagCommand) || strings.HasPrefix(tag, model.TagCopyOf)
	})
	v.Tags = slices.Concat(v.Tags, tags)
	return v, s.Engine.Retag(ctx, activation.Owner{}, v, tags, nil)
}

// RemoveSuperseded erases and removes the volume from which a record has moved, if it still exists.
func (s Store) RemoveSuperseded(ctx context.Context, w activation.Owner, uuid string) error {
	all, err := s.Engine.ManagedVolumes(ctx)
	for _, old := range tagged(tagged(all, model.TagRecord+uuid), model.TagSuperseded) {
		if _, err := s.Successor(ctx, old); err != nil {
			return err
		}
		if _, err := s.Engine.Acquire(ctx, w, old.Name(), model.RoleMirror); err != nil {
			return err
		}
		old.Tags = nil // the successor has the notices
		err = errors.Join(err, s.Discard(ctx, w, old))
	}
	return err
}
