// Package record stores the metadata of a guest on the shared storage, in one small volume per guest. A writer holds
// that volume exclusively; readers on any host need no lock.
package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// ErrNone means that a guest has no record. A record that cannot be read is a different error.
var ErrNone = api.NewError(api.KindNotFound, "the guest has no record on the shared storage")

// Record is one generation of a guest's metadata.
type Record struct {
	UUID, Name string // of the guest
	Generation uint64
	Volume     model.Volume
	// Sections belong to different features. A writer must preserve those that it does not know.
	Sections map[string][]byte
}

// Engine is the part of the engine that a Store uses.
type Engine interface {
	Inventory(ctx context.Context, vg string) ([]model.Volume, error)
	ManagedVolumes(ctx context.Context) ([]model.Volume, error)
	Segments(ctx context.Context, vg string) (map[string][]lvm.Extent, error)
	ExtentSize(ctx context.Context, vg string) (extent, free int64, err error)
	Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error)
	CreateComplete(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error)
	Resize(ctx context.Context, w activation.Owner, v model.Volume, size int64) error
	Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error
	ReleaseVolume(ctx context.Context, w activation.Owner, lv string)
	RemoveOwned(ctx context.Context, w activation.Owner, v model.Volume) error
}

// Store finds, reads and opens records.
type Store struct {
	Engine Engine
	Root   string // prefix of device paths; empty on a real host
}

// VolumeName returns the name that a new record gets in a VG.
func VolumeName(vg, uuid string) string { return vg + "/" + model.RecordLV(uuid) }

// Read returns the record of a guest without locking it. vg, if not empty, is searched first.
func (s Store) Read(ctx context.Context, uuid, vg string) (Record, error) {
	v, err := s.locate(ctx, uuid, vg)
	if err != nil {
		return Record{}, err
	}
	return s.read(ctx, v)
}

// Find is Read for a guest that need not be defined. guest is its UUID, or its name when the record was last saved.
func (s Store) Find(ctx context.Context, guest string) (Record, error) {
	ctx = view.Ensure(ctx)
	all, err := s.Engine.ManagedVolumes(ctx)
	if err != nil {
		return Record{}, err
	}
	all = slices.DeleteFunc(slices.Clone(all), model.Volume.Retired)
	found := tagged(all, model.TagRecord+guest)
	if len(found) == 0 {
		if found, err = s.named(ctx, all, guest); len(found) == 0 {
			return Record{}, cmp.Or(err, error(ErrNone))
		}
	}
	if len(found) > 1 {
		return Record{}, api.Errorf(api.KindBadRequest, "several records belong to a guest %q (%s); specify the guest's UUID",
			guest, strings.Join(model.Names(found), ", "))
	}
	return s.read(ctx, found[0])
}

// named returns the records with a guest name, and an error if the name in any record is unreadable.
func (s Store) named(ctx context.Context, all []model.Volume, name string) (found []model.Volume, unreadable error) {
	segments := map[string]map[string][]lvm.Extent{} // by VG; each request for them can run lvs
	for _, v := range all {
		if _, ok := v.HasTagOf(model.TagRecord); !ok {
			continue
		}
		if segments[v.VG] == nil {
			var failure error
			segments[v.VG], failure = s.Engine.Segments(ctx, v.VG)
			tolerate.Log(ctx, "locate the volumes of a volume group", failure) // read tries again
		}
		var h header
		err := error(errNotLocated)
		if own := segments[v.VG][v.LV]; len(own) > 0 {
			h, _, err = readHeader(segmentReader(ctx, s.Root, own), v.ID.LV)
		}
		rec := Record{Name: h.guest()}
		if err != nil { // it may have been created, moved or removed meanwhile
			rec, err = s.read(ctx, v)
		}
		if err == nil && rec.Name == name {
			found = append(found, v)
		}
		if !errors.Is(err, ErrNone) {
			unreadable = cmp.Or(unreadable, err)
		}
	}
	return found, unreadable
}

func (s Store) locate(ctx context.Context, uuid, vg string) (v model.Volume, err error) {
	var all []model.Volume
	if vg != "" {
		all, err = s.Engine.Inventory(ctx, vg)
	}
	if err == nil && len(tagged(all, model.TagRecord+uuid)) == 0 {
		all, err = s.Engine.ManagedVolumes(ctx)
	}
	found, layers := tagged(all, model.TagRecord+uuid), tagged(all, model.TagLayer+uuid)
	switch {
	case err != nil:
		return v, err
	case slices.ContainsFunc(found, model.Volume.Retired):
		return s.Successor(ctx, found[slices.IndexFunc(found, model.Volume.Retired)])
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1 && uuid == model.ClusterRecord:
		return v, api.Errorf(api.KindInUse, "the cluster has several records (%s), as after the return of a lost volume group; "+
			"remove the unwanted one with 'lvremove'; %s", strings.Join(model.Names(found), ", "), seeManual)
	case len(found) > 1:
		return v, api.Errorf(api.KindInUse, "guest %s has several records (%s); %s", uuid, strings.Join(model.Names(found), ", "), seeManual)
	case len(layers) > 0:
		text := fmt.Sprintf("%s is a snapshot layer of guest %s, whose record is in no volume group of this host", layers[0].Name(), uuid)
		return v, api.WrapError(api.KindLocking, text+"; "+seeManual, errOnlyLayers)
	}
	return v, ErrNone
}

func tagged(all []model.Volume, tag string) []model.Volume {
	var found []model.Volume
	for _, v := range all {
		if v.HasTag(tag) {
			found = append(found, v)
		}
	}
	return found
}

var (
	errNotLocated   = api.NewError(api.KindUnsupported, "the volume is being moved or removed, or is not linear")
	errOnMissingLUN = api.NewError(api.KindUnsupported, "the volume is on a LUN that this host misses")
)

func (s Store) reader(ctx context.Context, v model.Volume) (io.ReaderAt, error) {
	segments, err := s.Engine.Segments(ctx, v.VG)
	if err == nil && len(segments[v.LV]) == 0 {
		err = errNotLocated
		if _, onMissingLUN := lvm.OffsetOn(v, ""); onMissingLUN {
			err = errOnMissingLUN
		}
	}
	return segmentReader(ctx, s.Root, segments[v.LV]), err
}

// read retries, because a concurrent writer can reuse the area of the payload or extend the volume, and because the
// volume may be on a physical volume that the view does not know yet.
func (s Store) read(ctx context.Context, v model.Volume) (rec Record, err error) {
	const attempts = 3
	for range attempts {
		var r io.ReaderAt
		if r, err = s.reader(ctx, v); err == nil {
			rec, _, err = load(r, v)
		}
		mayHaveMoved := errors.Is(err, errNotLocated) || errors.Is(err, errOnMissingLUN)
		if !errors.Is(err, errDamaged) && !errors.Is(err, io.ErrUnexpectedEOF) && !mayHaveMoved {
			break
		}
		view.Refresh(ctx)
		all, unread := s.Engine.ManagedVolumes(ctx)
		tolerate.Log(ctx, "list the volumes", unread) // readError reports a failure
		if i := slices.IndexFunc(all, func(now model.Volume) bool {
			_, tagged := now.HasTagOf(model.TagRecord)
			return tagged && now.CopyOf(v)
		}); i >= 0 {
			v = all[i] // it has moved
		}
	}
	return rec, s.readError(ctx, v, err)
}

func load(r io.ReaderAt, v model.Volume) (Record, header, error) {
	h, _, err := readHeader(r, v.ID.LV)
	rec := headOf(h, v)
	if rec.Sections = map[string][]byte{}; err == nil {
		rec.Sections, err = readSections(r, h)
	}
	return rec, h, err
}

// headOf returns a record without its sections.
func headOf(h header, v model.Volume) Record {
	uuid, _ := v.HasTagOf(model.TagRecord)
	return Record{UUID: uuid, Name: h.guest(), Generation: h.Generation, Volume: v}
}

const seeManual = "see /usr/share/doc/virtlvm/reference/records.md"

// readError explains a failed read. A blank volume is the result of an interrupted creation, and counts as no record,
// unless a registration or snapshot layers prove that it once had content.
func (s Store) readError(ctx context.Context, v model.Volume, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, errBlank) && !v.HasTag(model.TagRegistered) {
		uuid, _ := v.HasTagOf(model.TagRecord)
		if all, err := s.Engine.ManagedVolumes(ctx); err != nil || len(tagged(all, model.TagLayer+uuid)) == 0 {
			return cmp.Or(err, error(ErrNone))
		}
	}
	if !errors.Is(err, context.DeadlineExceeded) && s.gone(ctx, v) {
		return ErrNone
	}
	return unreadable(v, err)
}

// gone reports whether a record has been removed since it was listed, rather than moved.
func (s Store) gone(ctx context.Context, v model.Volume) bool {
	view.Refresh(ctx)
	all, err := s.Engine.ManagedVolumes(ctx)
	if err != nil || slices.ContainsFunc(all, func(now model.Volume) bool { return now.ID == v.ID || now.CopyOf(v) }) {
		return false
	}
	_, _, err = s.Engine.ExtentSize(ctx, v.VG) // a VG that is unavailable proves nothing
	return err == nil
}

func unreadable(v model.Volume, err error) error {
	kind, remedy := api.KindOf(err), seeManual
	if errors.Is(err, errNewer) {
		kind, remedy = api.KindUnsupported, "upgrade this host"
	}
	return api.WrapError(kind, fmt.Sprintf("cannot read the guest record %s: %v; %s", v.Name(), err, remedy), err)
}

// IsDamaged reports whether an error is due to the content of a record, rather than to the storage or a newer format.
func IsDamaged(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, errBlank) }
