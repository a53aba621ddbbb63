package status

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/inventory"
)

// listed has the volumes of some VGs.
type listed struct {
	byVG   map[string]map[string]model.Volume // and then by LV name
	byUUID map[string]string                  // their names
}

func (rp *Reporter) list(ctx context.Context, vg string) (listed, error) {
	all := listed{byVG: map[string]map[string]model.Volume{}, byUUID: map[string]string{}}
	vgs, err := rp.Catalog.ScopedVGs(ctx, vg)
	if err != nil {
		return all, err
	}
	for _, name := range vgs {
		inv, err := rp.Catalog.List(ctx, name)
		if err != nil {
			return all, err
		}
		if inv == nil {
			continue
		}
		all.byVG[name] = inv.ByName
		for _, v := range inv.ByName {
			all.byUUID[v.ID.LV] = v.Name()
		}
	}
	return all, nil
}

func (l listed) find(name string) (v model.Volume, found bool) {
	vg, lv, _ := strings.Cut(name, "/")
	v, found = l.byVG[vg][lv]
	return v, found
}

// viewOf describes a volume as far as the listing can. image is the volume with the tags that it would have if virtlvm had created it.
func viewOf(v, image model.Volume) api.Volume {
	view := api.Volume{
		Name: v.Name(), UUID: v.ID.LV, Type: v.SegType, Size: v.Size, Wanted: string(model.ModeOff), Actual: api.Unknown,
		Holders: []api.Holder{}, Known: api.KnownUnknown, Guests: []string{},
		Tags: v.Tags, Format: image.Format(), Backing: inventory.BackingOf(v),
		Template: v.Template(), Thin: image.Thin(), VirtualSize: image.TaggedSize(),
	}
	if v.Template() {
		view.TemplateName = v.TemplateName()
		view.Replaced = v.FormerTemplate()
	}
	return view
}

// complete names the backing images of some volumes, and identifies their disks.
func (rp *Reporter) complete(ctx context.Context, all listed, views []api.Volume) {
	if err := rp.addDisks(ctx, views, false); err != nil { // another VG must not prevent the listing
		rp.Log.Warn("cannot identify the disks", "err", err)
	}
	for i := range views {
		if name, isListed := all.byUUID[views[i].Backing]; isListed {
			views[i].Backing = name
		}
	}
}

// BriefVolumes is Volumes without the holders, the state and the used size, and so reads no lease and no volume. Unless uuid is empty,
// it lists only the volumes whose tags name that guest.
func (rp *Reporter) BriefVolumes(ctx context.Context, vg, uuid string) ([]api.Volume, error) {
	ctx = view.Ensure(ctx)
	all, err := rp.list(ctx, vg)
	if err != nil {
		return nil, err
	}
	holds := rp.holdsByVolume()
	views := []api.Volume{}
	overlays := map[string][]string{} // by the UUID of their backing image
	for _, volumes := range all.byVG {
		for _, v := range volumes {
			if below := inventory.BackingOf(v); below != "" {
				overlays[below] = append(overlays[below], v.Name())
			}
			if uuid == "" || slices.ContainsFunc(v.Tags, func(tag string) bool { return strings.Contains(tag, uuid) }) {
				described := viewOf(v, rp.Catalog.Identified(v))
				rp.addHolds(&described, v, holds[v.ID], model.Actual{})
				views = append(views, described)
			}
		}
	}
	slices.SortFunc(views, func(a, b api.Volume) int { return strings.Compare(a.Name, b.Name) })
	for i := range views {
		views[i].Children = slices.Sorted(slices.Values(overlays[views[i].UUID]))
	}
	rp.complete(ctx, all, views)
	return views, nil
}

// DriveVolumes describes the volumes of some drives and their backing images, by name. It reads the used sizes of the thin drives
// and snapshot layers, and nothing of any other volume.
func (rp *Reporter) DriveVolumes(ctx context.Context, drives []api.GuestDrive) (map[string]api.Volume, error) {
	ctx = view.Ensure(ctx)
	all, err := rp.list(ctx, "")
	if err != nil {
		return nil, err
	}
	readers := map[string]func(lv string) storage.Reader{}
	for vg := range all.byVG {
		readers[vg] = rp.Catalog.Readers(ctx, rp.Disks.Resolver.Root, vg)
	}
	writtenAsQcow2 := map[string]bool{}
	for _, d := range drives {
		writtenAsQcow2[d.Source] = writtenAsQcow2[d.Source] || (d.Format == storage.Qcow2 && !d.Shared)
	}

	views := env.Map(all.chainsOf(drives), func(v model.Volume) api.Volume {
		_, isDrive := writtenAsQcow2[v.Name()]
		if _, isLayer := v.HasTagOf(model.TagLayer); !isDrive && !isLayer {
			return viewOf(v, v)
		}
		read := readers[v.VG](v.LV)
		image := v
		if writtenAsQcow2[v.Name()] || v.Format() == storage.Qcow2 {
			image.Tags = slices.Concat(v.Tags, impliedThinTags(v, read))
		}
		described := viewOf(v, image)
		if image.Thin() {
			described.Used = usedSize(read)
		}
		return described
	})
	rp.complete(ctx, all, views)
	byName := map[string]api.Volume{}
	for _, v := range views {
		byName[v.Name] = v
	}
	return byName, nil
}

// chainsOf returns the volumes of some drives, and their backing images.
func (l listed) chainsOf(drives []api.GuestDrive) (volumes []model.Volume) {
	isAdded := map[string]bool{}
	for _, d := range drives {
		v, isPart := l.find(d.Source)
		for isPart && !isAdded[v.Name()] {
			isAdded[v.Name()] = true
			volumes = append(volumes, v)
			v, isPart = l.find(l.byUUID[inventory.BackingOf(v)])
		}
	}
	return volumes
}
