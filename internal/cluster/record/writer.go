package record

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// InitialSize is the size of a new record in bytes, before it is rounded up to whole extents.
const InitialSize = 4 << 20

// Writer is a record that a command holds exclusively. It is valid until the command releases its holds.
type Writer struct {
	Record
	// Shared is set by the only writer among the hosts that share the lock. The volume must not grow then.
	Shared bool

	store   Store
	work    activation.Owner
	saved   header
	base    map[string][]byte // the sections of saved
	removed bool
}

var errChanged = errors.New("it has changed since it was opened")

// Open locks and reads the record of a guest, which excludes other commands on all hosts. A missing record is created
// in vg; if vg is empty, Open returns ErrNone instead. A non-empty name replaces the stored one at the next Save.
func (s Store) Open(ctx context.Context, w activation.Owner, uuid, name, vg string) (*Writer, error) {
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
	if Locked(err) {
		return nil, api.WrapError(api.KindOf(err), fmt.Sprintf("another operation on guest %s is in progress: %v", cmp.Or(name, uuid), err), err)
	}
	if err != nil {
		return nil, err
	}
	if v.Retired() {
		return nil, ErrMoved
	}
	wr, err := s.load(ctx, w, v)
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

// OpenHeld reads a record that is active on this host. The caller may save it while the volume is locked exclusively.
func (s Store) OpenHeld(ctx context.Context, w activation.Owner, v model.Volume) (*Writer, error) {
	wr, err := s.load(ctx, w, v)
	if err != nil {
		return nil, unreadable(v, err)
	}
	return &wr, nil
}

func (s Store) load(ctx context.Context, w activation.Owner, v model.Volume) (Writer, error) {
	return withDevice(ctx, s.path(v), func(d device) (Writer, error) {
		var err error
		if v.Size, err = d.file.Seek(0, io.SeekEnd); err != nil { // another writer may have extended it
			return Writer{}, err
		}
		rec, h, err := load(d, v)
		return Writer{Record: rec, store: s, work: w, saved: h, base: maps.Clone(rec.Sections)}, err
	})
}

func (s Store) create(ctx context.Context, w activation.Owner, uuid, vg string, more ...string) (model.Volume, error) {
	extent, _, err := s.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return model.Volume{}, err
	}
	// TagShared prevents older releases from changing or deleting the volume.
	tags := append([]string{model.TagRecord + uuid, model.TagShared}, more...)
	return s.Engine.CreateComplete(ctx, w, VolumeName(vg, uuid), roundUp(InitialSize, extent), tags...)
}

func (s Store) path(v model.Volume) string { return s.Root + "/dev/" + v.Name() }

// Save atomically replaces the stored sections. After an error of kind unknown, either generation may be current:
// open the record again. Sections that another writer on this host has changed in the meantime are merged.
func (wr *Writer) Save(ctx context.Context) error {
	const maxMerges = 5
	err := wr.save(ctx)
	for i := 0; i < maxMerges && errors.Is(err, errChanged) && wr.merge(ctx); i++ {
		err = wr.save(ctx)
	}
	return err
}

// merge takes over the stored sections that this Writer has not changed. It fails if both have changed one.
func (wr *Writer) merge(ctx context.Context) bool {
	now, err := wr.store.load(ctx, wr.work, wr.Volume)
	if err != nil {
		return false
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(wr.base)), maps.Keys(wr.Sections)) {
		switch content, present := wr.Sections[name]; {
		case bytes.Equal(content, wr.base[name]):
		case !bytes.Equal(now.base[name], wr.base[name]):
			return false
		case present:
			now.Sections[name] = content
		default:
			delete(now.Sections, name)
		}
	}
	now.Name = wr.Name
	now.Shared = wr.Shared
	*wr = now
	return true
}

func (wr *Writer) save(ctx context.Context) error {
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
	wr.saved, wr.Generation, wr.base = next, next.Generation, maps.Clone(wr.Sections)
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
			return h, errChanged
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
	if wr.Shared {
		return api.NewError(api.KindInUse, "it is full, and cannot grow until the migration has ended")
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
	if len(wr.Sections) > 0 || wr.removed {
		return nil
	}
	if err := wr.Save(ctx); err != nil || len(wr.Sections) > 0 {
		return err
	}
	err := wr.store.Discard(ctx, wr.work, wr.Volume)
	wr.removed = err == nil && !wr.Volume.AwaitsHost()
	return err
}

// RemoveIfEmpty removes the record of a guest if it has neither sections nor notices. Otherwise, it takes no lock.
func (s Store) RemoveIfEmpty(ctx context.Context, w activation.Owner, uuid string) error {
	rec, err := s.Read(ctx, uuid, "")
	if errors.Is(err, ErrNone) || err == nil && len(rec.Sections) == 0 && !rec.Volume.AwaitsHost() { // the volume may be blank
		var wr *Writer
		if wr, err = s.Open(ctx, w, uuid, "", ""); err == nil {
			err = wr.RemoveIfEmpty(ctx)
		}
	}
	if errors.Is(err, ErrNone) {
		return nil
	}
	return err
}

// Discard erases and removes a record that the command holds exclusively, even if it is unreadable. A record whose tags
// await a host is only erased.
func (s Store) Discard(ctx context.Context, w activation.Owner, v model.Volume) error {
	_, err := withDevice(ctx, s.path(v), func(d device) (int, error) {
		return d.WriteAt(make([]byte, v.Size-dataStart), dataStart)
	})
	if err != nil {
		return fmt.Errorf("cannot erase the guest record %s: %w", v.Name(), err)
	}
	if v.AwaitsHost() {
		return nil
	}
	return s.Engine.RemoveOwned(ctx, w, v)
}
