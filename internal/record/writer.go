package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/model"
)

const initialSize = 4 << 20

// Writer is a record that a command holds exclusively. It is valid until the command releases its holds.
type Writer struct {
	Record

	store Store
	work  activation.Work
	saved header
}

// Open locks and reads the record of a guest, which excludes other commands on all hosts. A missing record is created
// in vg; if vg is empty, Open returns ErrNone instead. A non-empty name replaces the stored one at the next Save.
func (s Store) Open(ctx context.Context, w activation.Work, uuid, name, vg string) (*Writer, error) {
	v, err := s.locate(ctx, uuid, vg)
	create := errors.Is(err, ErrNone) && vg != ""
	switch {
	case create:
		v, err = s.create(ctx, w, uuid, vg)
	case err == nil:
		v, err = s.Engine.Acquire(ctx, w, v.Name(), model.RoleMirror)
	default:
		return nil, err
	}
	if kind := api.KindOf(err); kind == api.KindHeld || kind == api.KindInUse {
		return nil, api.WrapError(kind, fmt.Sprintf("another operation on guest %s is in progress: %v", cmp.Or(name, uuid), err), err)
	}
	if err != nil {
		return nil, err
	}
	wr, err := withDevice(ctx, s.path(v), func(d device) (Writer, error) {
		rec, h, err := load(d, v)
		return Writer{Record: rec, store: s, work: w, saved: h}, err
	})
	wr.Name = cmp.Or(name, wr.Name)
	if create && errors.Is(err, errBlank) {
		return &wr, wr.Save(ctx)
	}
	if err = s.readError(ctx, v, err); errors.Is(err, ErrNone) {
		return &wr, wr.Save(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &wr, nil
}

func (s Store) create(ctx context.Context, w activation.Work, uuid, vg string) (model.Volume, error) {
	extent, _, err := s.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return model.Volume{}, err
	}
	// TagShared prevents older releases from changing or deleting the volume.
	return s.Engine.CreateComplete(ctx, w, VolumeName(vg, uuid), roundUp(initialSize, extent), model.TagRecord+uuid, model.TagShared)
}

func (s Store) path(v model.Volume) string { return s.Root + "/dev/" + v.Name() }

// Save atomically replaces the stored sections. After an error of kind unknown, either generation may be current:
// open the record again.
func (wr *Writer) Save(ctx context.Context) error {
	payload, err := pack(wr.Sections)
	next := wr.saved.next(wr.Name, payload)
	if err == nil {
		err = wr.grow(ctx, next.end())
	}
	if err == nil {
		err = wr.write(ctx, func(d device, slot int64) error { return commit(d, next, payload, slot) })
	}
	if err != nil {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot write the guest record %s: %v", wr.Volume.Name(), err), err)
	}
	wr.saved, wr.Generation = next, next.Generation
	return nil
}

// write calls change if the stored header is still the one that this Writer knows.
func (wr *Writer) write(ctx context.Context, change func(d device, slot int64) error) error {
	v, saved := wr.Volume, wr.saved
	_, err := withDevice(ctx, wr.store.path(v), func(d device) (header, error) {
		h, slot, err := readHeader(d, v.ID.LV)
		switch {
		case err != nil && !errors.Is(err, errBlank):
			return h, err
		case h != saved:
			return h, errors.New("it has changed since it was opened")
		}
		return h, change(d, slot)
	})
	if err != nil {
		return api.WrapError(api.KindUnknown, err.Error(), err)
	}
	return nil
}

func (wr *Writer) grow(ctx context.Context, need int64) error {
	if need <= wr.Volume.Size {
		return nil
	}
	size := roundUp(need+need/2, wr.Volume.VGExtentSize)
	if err := wr.store.Engine.Resize(ctx, wr.work, wr.Volume, size); err != nil {
		return err
	}
	wr.Volume.Size = size
	return nil
}

// RemoveIfEmpty removes a record without sections, and with it the lock. It first erases the earlier generations,
// which can contain TPM state.
func (wr *Writer) RemoveIfEmpty(ctx context.Context) error {
	if len(wr.Sections) > 0 {
		return nil
	}
	if err := wr.Save(ctx); err != nil {
		return err
	}
	zeros := make([]byte, wr.Volume.Size-dataStart)
	err := wr.write(ctx, func(d device, _ int64) error {
		_, err := d.WriteAt(zeros, dataStart)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot erase the guest record %s: %w", wr.Volume.Name(), err)
	}
	return wr.store.Engine.RemoveOwned(ctx, wr.work, wr.Volume)
}
