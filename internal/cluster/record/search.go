package record

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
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

// searched is the record of a guest, or the reason why it cannot be read.
type searched struct {
	Record
	uuid   string // in the tag of its volume
	unread error
}

// allRecords has the records among all volumes.
type allRecords struct {
	records   []searched
	protected []string // storage.Records.Protected
}

// Search finds the references to each of vols in the records among all volumes. owners is nil, or has for each of vols the
// guest whose record does not count. live returns the hosts that are up.
func Search(
	ctx context.Context, catalog *inventory.Catalog, s *storage.Scanner, all, vols []model.Volume, owners []string, live func() []string,
) []storage.Records {
	type key struct{ catalog *inventory.Catalog }
	//nolint:errcheck // each record has its own error
	read, _ := view.ReadInBatch(ctx, key{catalog}, func() (allRecords, error) {
		return readAll(ctx, catalog, s.Resolver.Root, all), ctx.Err()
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

func readAll(ctx context.Context, catalog *inventory.Catalog, root string, all []model.Volume) (read allRecords) {
	store := Store{Engine: readOnlyEngine{catalog: catalog}, Root: root}
	segments := map[string]map[string][]lvm.Extent{}
	for _, lv := range all {
		uuid, isRecord := lv.HasTagOf(model.TagRecord)
		if !isRecord {
			continue
		}
		if segments[lv.VG] == nil {
			var failure error
			segments[lv.VG], failure = catalog.Segments(ctx, lv.VG)
			tolerate.Log(ctx, "locate the volumes of a volume group", failure) // ReadChanged tries again
		}
		r, unread := store.ReadChanged(ctx, lv, segments[lv.VG][lv.LV], 0)
		read.records = append(read.records, searched{r, uuid, unread})
		if r.Protected() {
			read.protected = append(read.protected, uuid)
		}
	}
	return read
}

// search adds the references of one record to a volume.
func (r searched) search(ctx context.Context, s *storage.Scanner, v model.Volume, live func() []string, out *storage.Records) {
	err := r.unread
	if err == nil {
		err = errors.Join(searchRegistration(ctx, s, r.Record, v, live(), out), searchSnapshots(ctx, s, r.Record, v, out))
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
	if r.unread != nil {
		reach.AddAll()
		return
	}
	definitions, _, unregistered := registeredDefinitions(r.Record)
	tree, noTree := Snapshots.Read(r.Record)
	intent, noIntent := Intents.Read(r.Record)
	if errors.Join(unregistered, noTree, noIntent) != nil || len(intent.Switched) > 0 {
		reach.AddAll()
		return
	}

	for _, dom := range definitions {
		s.AddGuest(ctx, reach, dom)
	}
	reach.AddLayersOf(r.UUID)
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

// registeredDefinitions returns the definition in a record with its conflicting edits, and the host on which the guest is saved.
// With an error, it returns the definitions that precede the unreadable one.
func registeredDefinitions(r Record) (all []*domain.Domain, savedOn string, _ error) {
	if !r.Volume.HasTag(model.TagRegistered) {
		return nil, "", nil
	}
	g, err := registration.Decode(r.Sections)
	if api.KindOf(err) == api.KindUnsupported {
		return nil, "", api.NewError(api.KindUnsupported, r.Volume.Name()+": "+err.Error())
	}
	if err != nil {
		return nil, "", nil //nolint:nilerr // it contains no definition
	}
	for _, d := range append(g.Conflicts, g.Definition) {
		dom, err := domain.ParseCached([]byte(d.XML))
		if err != nil {
			return all, g.Run.SavedOn(), api.NewError(api.KindUnknown, r.Volume.Name()+": "+err.Error())
		}
		all = append(all, dom)
	}
	return all, g.Run.SavedOn(), nil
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

func searchRegistration(ctx context.Context, s *storage.Scanner, r Record, v model.Volume, live []string, out *storage.Records) error {
	definitions, savedOn, err := registeredDefinitions(r)
	for _, dom := range definitions {
		dom.Saved = savedOn != "" && !slices.Contains(live, savedOn) // a live host knows better
		out.Registered = append(out.Registered, s.Uses(ctx, dom, v, api.VolumeUse{})...)
	}
	return err
}

func searchSnapshots(ctx context.Context, s *storage.Scanner, r Record, v model.Volume, out *storage.Records) error {
	tree, err := Snapshots.Read(r)
	intent, unread := Intents.Read(r)
	if err := cmp.Or(err, unread); err != nil {
		return err
	}
	if v.HasTag(model.TagIncomplete+intent.Command) && slices.Contains(intent.Switched, v.Name()) {
		return api.Errorf(api.KindInUse, "%s has the newest data of guest %s, whose move is unfinished; run %s to complete it",
			v.Name(), r.Name, api.Advise("virtlvm guest start %s", r.Name))
	}
	if tree.Pending != nil && v.HasTag(model.TagLayer+r.UUID) {
		out.Layer = r.Name
	}
	for _, l := range tree.Layers {
		if l.ID == v.ID && !l.Foreign && len(tree.Snapshots) > 0 {
			out.Layer = r.Name
		}
	}
	if slices.ContainsFunc(tree.Garbage, func(l chain.Layer) bool { return l.ID == v.ID }) {
		out.UnusedBy = r.Name
	}
	for _, snapshot := range tree.Snapshots {
		if out.Layer == r.Name && v.HasTag(model.TagLayer+r.UUID) {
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
			out.Snapshot, out.SnapshotGuest = snapshot.Name, r.Name
		}
	}
	return nil
}
