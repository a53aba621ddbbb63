package status

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/executor"
)

// Volumes lists the volumes of one or all managed VGs with their holders.
func (rp *Reporter) Volumes(ctx context.Context, vg string) ([]api.Volume, error) {
	ctx = view.Ensure(ctx)
	vgs, err := rp.Catalog.ScopedVGs(ctx, vg)
	if err != nil {
		return nil, err
	}
	all := []api.Volume{}
	for _, name := range vgs {
		vols, err := rp.volumesOf(ctx, name)
		if err != nil {
			return nil, err
		}
		all = append(all, vols...)
	}
	if err := rp.addDisks(ctx, all, vg == ""); err != nil { // another VG must not prevent the listing
		rp.Log.Warn("cannot identify the disks", "vg", vg, "err", err)
	}
	return link(all), nil
}

// forDisplay calls read once for all requests of a display, and each time for any other caller.
func forDisplay[T any](ctx context.Context, rp *Reporter, what string, read func(context.Context) (T, error)) (T, error) {
	if !view.IsDisplay(ctx) {
		return read(ctx)
	}
	type key struct {
		reporter *Reporter
		what     string
	}
	return view.Read(ctx, key{rp, what}, view.Stamp{At: rp.Uptime()}, func() (T, error) { return read(ctx) })
}

func (rp *Reporter) volumesOf(ctx context.Context, vg string) ([]api.Volume, error) {
	all, err := forDisplay(ctx, rp, "volumes of "+vg, func(ctx context.Context) ([]api.Volume, error) { return rp.readVolumes(ctx, vg) })
	return slices.Clone(all), err
}

func (rp *Reporter) readVolumes(ctx context.Context, vg string) ([]api.Volume, error) {
	inv, err := rp.Catalog.List(ctx, vg)
	if err != nil {
		return nil, err
	}
	now, err := forDisplay(ctx, rp, "locks", rp.Observer.Observe)
	if err != nil {
		return nil, err
	}
	open, err := forDisplay(ctx, rp, "open devices", rp.LVM.OpenCounts)
	if err != nil {
		return nil, api.Errorf(executor.KindOf(err), "cannot determine which volumes are open: %v", err)
	}
	all := []api.Volume{}
	if inv == nil {
		return all, nil
	}
	holders, holdersErr := rp.Locks.HoldersAll(ctx, vg, slices.Collect(maps.Values(inv.ByName)))
	rp.measure(ctx, inv, func(model.Volume) bool { return true })
	reclaimable := rp.reclaimable(ctx, inv)
	known := rp.Locks.For(vg).Capabilities().Source
	holds := rp.holdsByVolume()
	for _, name := range slices.Sorted(maps.Keys(inv.ByName)) {
		v := inv.ByName[name]
		a := now.OfVolume(v)
		view := viewOf(v, rp.Catalog.Identified(v))
		view.Actual = a.String()
		view.Open = open[v.ID.DMUUID()] > 0
		view.Known = known
		view.Used = rp.usedBy(v)
		view.Reclaimable = reclaimable[name]
		held, ok := holders[v.LockLV]
		if !ok {
			view.Known = api.KnownUnknown
		}
		if holdersErr != nil {
			view.Note = api.OneLine(holdersErr.Error())
		}
		for _, h := range held {
			view.Holders = append(view.Holders, api.Holder{Host: h.Label(), HostID: h.HostID, Mode: string(h.Mode), State: string(h.State), FreeIn: h.FreeIn})
		}
		rp.addHolds(&view, v, holds[v.ID], a)
		all = append(all, view)
	}
	return all, nil
}

func (rp *Reporter) holdsByVolume() map[model.VolumeID][]model.Hold {
	all := map[model.VolumeID][]model.Hold{}
	for h := range rp.Holds.All() {
		all[h.Volume] = append(all[h.Volume], h)
	}
	return all
}

// addHolds adds the wanted mode and the local owners of a volume's holds to its view.
func (rp *Reporter) addHolds(view *api.Volume, v model.Volume, holds []model.Hold, a model.Actual) {
	want := model.ModeOff
	for _, h := range holds {
		want = want.Max(h.Wanted())
		switch {
		case h.Owner == model.OwnerOperator:
			view.Note = "activated by an operator"
		case h.Owner == model.OwnerRetained:
			view.Note = "retained, not in use"
		case !model.IsGuest(h.Owner):
			view.Note = "held by " + h.Subject()
		default:
			view.Guests = append(view.Guests, h.Guest)
		}
	}
	sort.Strings(view.Guests)
	view.Wanted = string(want)
	if len(holds) == 0 && a.Active {
		view.Note = "activated outside virtlvm"
	}
	if u := rp.Health.Volume(v.ID).Pending; u.Reason != "" {
		view.Note = u.Reason
	}
}

// ShowVolume returns one volume with its storage model.
func (rp *Reporter) ShowVolume(ctx context.Context, name string) (api.Volume, error) {
	ctx = view.Ensure(ctx)
	v, err := rp.Catalog.ResolveName(ctx, name)
	if err != nil {
		return api.Volume{}, err
	}
	all, err := rp.volumesOf(ctx, v.VG)
	if err != nil {
		return api.Volume{}, err
	}
	i := slices.IndexFunc(link(all), func(view api.Volume) bool { return view.UUID == v.ID.LV })
	if i < 0 {
		return api.Volume{}, api.Errorf(api.KindNotFound, "%s no longer exists", v.Name())
	}
	if err := rp.addDisks(ctx, all[i:i+1], false); err != nil {
		all[i].Note = "cannot identify its disk: " + api.OneLine(err.Error())
	}
	view, content := all[i], rp.Inspector.Inspect(ctx, v, "", true)
	view.Children, view.VirtualSize, view.Encrypted = content.Overlays, content.VirtualSize(), content.Image.Encrypted()
	if content.Image.Format != storage.Raw {
		view.Format = content.Image.Format
	}
	if view.Format == storage.Qcow2 && !view.Thin {
		view.Used = usedSize(rp.Catalog.Readers(ctx, rp.Disks.Resolver.Root, v.VG)(v.LV))
	}
	if len(content.Backing) > 0 {
		view.Backing = cmp.Or(content.Backing[0].Volume, content.Backing[0].Path)
	}
	addWriters(&view, content.Uses)
	view.Outdated = rp.Inspector.Outdated(ctx, v)
	for _, u := range content.Uses {
		view.UsedBy = append(view.UsedBy, storage.Describe(u))
	}
	if err := cmp.Or(content.Incomplete, content.FormatErr, content.HeaderErr); err != nil && view.Note == "" {
		view.Note = api.OneLine(err.Error())
	}
	return view, nil
}

// link replaces the UUIDs of backing images with names and fills in their overlays.
func link(all []api.Volume) []api.Volume {
	byUUID := map[string]*api.Volume{}
	for i := range all {
		byUUID[all[i].UUID] = &all[i]
	}
	for i := range all {
		if below := byUUID[all[i].Backing]; below != nil {
			all[i].Backing = below.Name
			below.Children = append(below.Children, all[i].Name)
		}
	}
	return all
}
