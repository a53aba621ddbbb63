package record

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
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

// Search finds the references to each of vols in the records among all volumes. owners is nil, or has for each of vols the
// guest whose record does not count. live returns the hosts that are up.
func Search(
	ctx context.Context, catalog *inventory.Catalog, s *storage.Scanner, all, vols []model.Volume, owners []string, live func() []string,
) []storage.Records {
	found := make([]storage.Records, len(vols))
	store := Store{Engine: readOnlyEngine{catalog: catalog}, Root: s.Resolver.Root}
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
		for i, v := range vols {
			if owners != nil && owners[i] == uuid {
				continue
			}
			out, err := &found[i], unread
			if r.Protected() {
				out.Protected = append(out.Protected, uuid)
			}
			if err == nil {
				err = errors.Join(searchRegistration(ctx, s, r, v, live(), out), searchSnapshots(ctx, s, r, v, out))
			}
			switch {
			case err == nil, errors.Is(err, ErrNone):
			case v.HasTag(model.TagLayer + uuid):
				out.Layer = uuid
				out.InSnapshot = true
			case !IsDamaged(err): // no guest can be recovered from a damaged record
				out.Err = cmp.Or(out.Err, err)
			}
		}
	}
	return found
}

func searchRegistration(ctx context.Context, s *storage.Scanner, r Record, v model.Volume, live []string, out *storage.Records) error {
	if !r.Volume.HasTag(model.TagRegistered) {
		return nil
	}
	g, err := registration.Decode(r.Sections)
	if api.KindOf(err) == api.KindUnsupported {
		return api.NewError(api.KindUnsupported, r.Volume.Name()+": "+err.Error())
	}
	if err != nil {
		return nil //nolint:nilerr // it contains no definition
	}
	for _, d := range append(g.Conflicts, g.Definition) {
		dom, err := domain.ParseCached([]byte(d.XML))
		if err != nil {
			return api.NewError(api.KindUnknown, r.Volume.Name()+": "+err.Error())
		}
		dom.Saved = g.Run.SavedOn() != "" && !slices.Contains(live, g.Run.SavedOn()) // a live host knows better
		out.Registered = append(out.Registered, s.Uses(ctx, dom, v, api.VolumeUse{})...)
	}
	return nil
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
		dom, err := domain.ParseCached([]byte(snapshot.Definition))
		if err != nil {
			continue // the guest cannot be reverted to it
		}
		dom.Disks = slices.DeleteFunc(dom.Disks, func(d domain.Disk) bool { return snapshot.Disks[d.Target] != "" })
		if slices.ContainsFunc(s.Uses(ctx, dom, v, api.VolumeUse{}), func(u api.VolumeUse) bool { return u.Problem == "" }) {
			out.Snapshot, out.SnapshotGuest = snapshot.Name, r.Name
		}
	}
	return nil
}
