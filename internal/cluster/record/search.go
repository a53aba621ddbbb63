package record

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// readOnlyEngine is an Engine that can only read.
type readOnlyEngine struct {
	Engine
	catalog *inventory.Catalog
}

func (r readOnlyEngine) ManagedVolumes(ctx context.Context) ([]model.Volume, error) {
	return r.catalog.ManagedVolumes(ctx)
}

func (r readOnlyEngine) Segments(ctx context.Context, vg string) (map[string][]lvm.Extent, error) {
	return r.catalog.Segments(ctx, vg)
}

func (r readOnlyEngine) ExtentSize(ctx context.Context, vg string) (extent, free int64, _ error) {
	return r.catalog.ExtentSize(ctx, vg)
}

// Search finds the references to each of vols in the records among all volumes. owners is nil, or has for each of vols the
// guest whose record does not count. live returns the hosts that are up.
func (k *Searcher) Search(
	ctx context.Context, catalog *inventory.Catalog, s *storage.Scanner, all, vols []model.Volume, owners []string, live func() []string,
) []storage.Records {
	type key struct{ catalog *inventory.Catalog }
	//nolint:errcheck // each record has its own error
	read, _ := view.ReadInBatch(ctx, key{catalog}, func() (allRecords, error) {
		return k.readAll(ctx, catalog, s.Resolver.Root, all), ctx.Err()
	})
	index := storage.IndexOf(ctx, s, "records", read.records, len(vols), func(reach *storage.Reach, r searched) { r.addTo(ctx, s, reach) })

	found := make([]storage.Records, len(vols))
	for i, v := range vols {
		found[i].Protected = read.protected
		for _, r := range index.Reaching(v) {
			if owners == nil || owners[i] != r.uuid {
				r.search(ctx, s, v, live, &found[i])
			}
		}
	}
	return found
}

// search adds the references of one record to a volume.
func (r searched) search(ctx context.Context, s *storage.Scanner, v model.Volume, live func() []string, out *storage.Records) {
	err := r.unread
	if err == nil {
		err = errors.Join(r.searchRegistration(ctx, s, v, live(), out), r.searchSnapshots(ctx, s, v, out))
	}
	switch {
	case err == nil, errors.Is(err, ErrNone):
	case v.HasTag(model.TagLayer + r.uuid):
		out.Layer = r.uuid
		out.InSnapshot = true
	case !IsDamaged(err): // no guest can be recovered from a damaged record
		out.Err = cmp.Or(out.Err, err)
	}
}

// addTo adds the volumes for which search may find anything.
func (r searched) addTo(ctx context.Context, s *storage.Scanner, reach *storage.Reach) {
	if errors.Join(r.unread, r.badDefinition, r.badSnapshots) != nil || len(r.intent.Switched) > 0 {
		reach.AddAll()
		return
	}

	tree := r.tree
	for _, dom := range r.definitions {
		s.AddGuest(ctx, reach, dom)
	}
	reach.AddLayersOf(r.uuid)
	for _, l := range tree.Layers {
		reach.AddID(l.ID)
	}
	for _, l := range tree.Garbage {
		reach.AddID(l.ID)
	}
	for _, snapshot := range tree.Snapshots {
		s.AddGuest(ctx, reach, withoutLayers(snapshot.Definition, snapshot.Disks))
	}
}

// withoutLayers returns the definition of a snapshot without the disks whose data it contains. It returns nil for one that is
// unreadable, because the guest cannot be reverted to that.
func withoutLayers(definition string, layers map[string]string) *domain.Domain {
	dom, err := domain.ParseCached([]byte(definition))
	if err != nil {
		return nil
	}
	dom.Disks = slices.DeleteFunc(dom.Disks, func(d domain.Disk) bool { return layers[d.Target] != "" })
	return dom
}

func (r searched) searchRegistration(ctx context.Context, s *storage.Scanner, v model.Volume, live []string, out *storage.Records) error {
	for _, shared := range r.definitions {
		dom := *shared
		dom.Saved = r.savedOn != "" && !slices.Contains(live, r.savedOn) // a live host knows better
		out.Registered = append(out.Registered, s.Uses(ctx, &dom, v, api.VolumeUse{})...)
	}
	return r.badDefinition
}

func (r searched) searchSnapshots(ctx context.Context, s *storage.Scanner, v model.Volume, out *storage.Records) error {
	if r.badSnapshots != nil {
		return r.badSnapshots
	}
	tree := r.tree
	intent := r.intent
	if v.HasTag(model.TagIncomplete+intent.Command) && slices.Contains(intent.Switched, v.Name()) {
		return api.Errorf(api.KindInUse, "%s has the newest data of guest %s, whose move is unfinished; run %s to complete it",
			v.Name(), r.name, api.Advise("virtlvm guest start %s", r.name))
	}
	if tree.Pending != nil && v.HasTag(model.TagLayer+r.uuid) {
		out.Layer = r.name
	}
	for _, l := range tree.Layers {
		if l.ID == v.ID && !l.Foreign && len(tree.Snapshots) > 0 {
			out.Layer = r.name
		}
	}
	if slices.ContainsFunc(tree.Garbage, func(l chain.Layer) bool { return l.ID == v.ID }) {
		out.UnusedBy = r.name
	}
	for _, snapshot := range tree.Snapshots {
		if out.Layer == r.name && v.HasTag(model.TagLayer+r.uuid) {
			out.Snapshots = append(out.Snapshots, snapshot.Name)
		}
		for _, top := range snapshot.Disks {
			out.InSnapshot = out.InSnapshot || slices.ContainsFunc(tree.Chain(top), func(l chain.Layer) bool { return l.ID == v.ID })
		}
		dom := withoutLayers(snapshot.Definition, snapshot.Disks)
		if dom == nil {
			continue
		}
		if slices.ContainsFunc(s.Uses(ctx, dom, v, api.VolumeUse{}), func(u api.VolumeUse) bool { return u.Problem == "" }) {
			out.Snapshot, out.SnapshotGuest = snapshot.Name, r.name
		}
	}
	return nil
}
