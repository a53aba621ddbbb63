package storage

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/libvirt/domain"
)

// Reach contains at least the volumes on which a guest, an overlay or a record depends. It decides nothing: it only spares the
// questions whose answer is certainly no. The zero value contains no volume.
type Reach struct {
	keys   []string // LV names, LV UUIDs and tags
	isOpen bool     // it contains all volumes
}

// AddAll adds all volumes, as for anything that cannot be read.
func (r *Reach) AddAll() { r.isOpen = true }

// AddID adds a volume.
func (r *Reach) AddID(id model.VolumeID) { r.keys = append(r.keys, id.LV) }

// AddLayersOf adds the volumes that are tagged as layers of a guest.
func (r *Reach) AddLayersOf(uuid string) { r.keys = append(r.keys, model.TagLayer+uuid) }

func (r *Reach) addRef(ref domain.Ref) {
	if ref.LV == "" {
		r.AddAll()
		return
	}
	r.keys = append(r.keys, ref.LV)
}

func keysOf(v model.Volume) []string {
	return append([]string{v.LV, v.ID.LV}, v.Tags...)
}

// AddGuest adds the volumes for which Uses may find anything. guest may be nil.
func (s *Scanner) AddGuest(ctx context.Context, r *Reach, guest *domain.Domain) {
	if guest == nil {
		return
	}
	if guest.Err != nil {
		r.AddAll()
	}
	for _, disk := range guest.Disks {
		chain, unreadable := s.Chain(ctx, s.declaredImages(disk), disk.ChainEnd)
		if unreadable != nil && !absent(unreadable) {
			r.AddAll()
		}
		s.addChain(r, chain)
		for _, image := range disk.Images() {
			s.addSource(r, image.Source)
		}
	}
}

func (s *Scanner) addChain(r *Reach, chain []Layer) {
	for _, layer := range chain {
		for _, path := range []string{layer.Path, layer.DataFile} {
			if path != "" {
				s.addSource(r, domain.Source{Path: path})
			}
		}
	}
}

// addSource adds the volumes that a source is or could be.
func (s *Scanner) addSource(r *Reach, source domain.Source) {
	if ref, known := s.volumes[source.Path]; known {
		r.addRef(ref)
		return
	}
	ref, isLV, err := s.Resolver.Resolve(source)
	if candidate, mayBeLV := domain.Candidate(err); mayBeLV {
		r.addRef(candidate)
	}
	if isLV {
		r.addRef(ref)
	}
}

// addOverlay adds the volumes for which Overlays may return a candidate.
func (s *Scanner) addOverlay(ctx context.Context, r *Reach, candidate model.Volume) {
	for _, tag := range candidate.Tags {
		if uuid, isBacking := strings.CutPrefix(tag, model.TagBacking); isBacking {
			r.AddID(model.VolumeID{LV: uuid})
		}
	}
	if hasChain(candidate) {
		chain, unreadable := s.Chain(ctx, []api.Image{{Path: "/dev/" + candidate.Name(), Format: Qcow2}}, false)
		if unreadable != nil && !absent(unreadable) {
			r.AddAll()
		}
		s.addChain(r, chain)
	}
	if _, isShortened := s.shortened(ctx, candidate); isShortened {
		r.AddAll()
	}
}

// Index finds the items whose Reach contains a volume. It is safe for concurrent use, and its items must not be modified.
type Index[T any] struct {
	items []T
	byKey map[string][]int
	open  []int // the items that reach all volumes
}

// IndexOf indexes the items of a host that a name stands for, for questions about a number of volumes. The previews of a batch share the
// result, so they get the items of the first.
func IndexOf[T any](ctx context.Context, s *Scanner, name string, items []T, volumes int, add func(*Reach, T)) *Index[T] {
	type key struct {
		name      string
		host      *domain.Resolver
		isPassive bool
	}
	isWorthwhile := volumes > 1 || view.BatchOf(ctx) != ""
	//nolint:errcheck // it cannot fail
	index, _ := view.ReadInBatch(ctx, key{name, s.Resolver, s.Passive}, func() (*Index[T], error) {
		index := &Index[T]{items: items, byKey: map[string][]int{}}
		for i, item := range items {
			reach := Reach{isOpen: !isWorthwhile}
			if isWorthwhile {
				add(&reach, item)
			}
			index.add(i, reach)
		}
		return index, nil
	})
	return index
}

func (x *Index[T]) add(item int, reach Reach) {
	if reach.isOpen {
		x.open = append(x.open, item)
		return
	}
	for _, key := range reach.keys {
		x.byKey[key] = append(x.byKey[key], item)
	}
}

// Reaching returns the items that may depend on a volume, in their order. The caller may modify the slice.
func (x *Index[T]) Reaching(v model.Volume) []T {
	positions := slices.Clone(x.open)
	for _, key := range keysOf(v) {
		positions = append(positions, x.byKey[key]...)
	}
	slices.Sort(positions)
	positions = slices.Compact(positions)

	items := make([]T, 0, len(positions))
	for _, i := range positions {
		items = append(items, x.items[i])
	}
	return items
}

// IndexOverlays indexes all managed volumes as candidates for Overlays.
func (s *Scanner) IndexOverlays(ctx context.Context, all []model.Volume, volumes int) *Index[model.Volume] {
	return IndexOf(ctx, s, "overlays", all, volumes, func(r *Reach, candidate model.Volume) { s.addOverlay(ctx, r, candidate) })
}
