package inventory

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/san/lvm"
)

// report is the key of an LVM report in a view.
type report struct {
	catalog  *Catalog
	name, vg string
}

// shared runs a report on a VG unless the context's view has its result, and this host has not changed the VG since.
func shared[T any](ctx context.Context, ct *Catalog, name, vg string, read func() (T, error)) (T, error) {
	defer api.WaitingFor(ctx, "LVM to read "+cmp.Or(vg, "the volume groups"))()
	return view.Read(ctx, report{ct, name, vg}, view.Stamp{Version: ct.Queues.Changes()[vg], At: ct.Uptime()}, read)
}

type togetherKey struct{}

// Together returns a context in which the listing of one VG reads all of them, for a caller that needs the others next.
func Together(ctx context.Context) context.Context {
	return context.WithValue(ctx, togetherKey{}, true)
}

// listAll lists every managed VG that has volumes with one report, and adds each listing to the context's view. It returns nil
// if that fails; the VGs can then be read one by one, which tells them apart.
func (ct *Catalog) listAll(ctx context.Context) map[string]*Listing {
	changes, now := ct.Queues.Changes(), view.Stamp{At: ct.Uptime()}
	for vg, n := range changes {
		if now.Version += n; ct.Queues.Check(vg) != nil {
			return nil
		}
	}
	//nolint:errcheck // the VGs are then read one by one
	all, _ := view.Read(ctx, report{ct, "volumes", ""}, now, func() (map[string]*Listing, error) {
		if ct.hungListing() != nil {
			return nil, nil
		}
		defer api.WaitingFor(ctx, "LVM to read the volume groups")()
		vols, unlocked, err := ct.LVM.AllVolumes(ctx)
		if timeout, hung := errors.AsType[*run.TimeoutError](err); hung {
			ct.setHungListing(timeout)
		}
		if err != nil {
			return nil, nil // the view keeps this result too
		}
		byVG, all := map[string][]model.Volume{}, map[string]*Listing{}
		for _, v := range vols {
			byVG[v.VG] = append(byVG[v.VG], v)
		}
		for vg, vols := range byVG {
			if ours, _ := ct.Scope.Manages(vg, vols[0].LockType); !ours { //nolint:errcheck // a VG with an unsupported lock type is not managed
				continue
			}
			header := Listing{VG: vg, lockType: vols[0].LockType, Unlocked: slices.Contains(unlocked.VGs, vg)}
			header.Holder = ct.noteLock(ctx, vg, slices.Contains(unlocked.Contended, vg))
			all[vg] = ct.register(header, vols)
			//nolint:errcheck // the function returns no error
			_, _ = view.Read(ctx, report{ct, "volumes", vg}, view.Stamp{Version: changes[vg], At: now.At}, func() (*Listing, error) { return all[vg], nil })
		}
		return all, nil
	})
	return all
}

// ManagedVolumes lists the volumes of all VGs in scope.
func (ct *Catalog) ManagedVolumes(ctx context.Context) ([]model.Volume, error) {
	listings := ct.listAll(ctx)
	if listings == nil {
		vgs, err := ct.ScopedVGs(ctx, "")
		listings = map[string]*Listing{}
		for _, vg := range vgs {
			if listings[vg], err = ct.List(ctx, vg); err != nil {
				break
			}
		}
		if err != nil {
			return nil, err
		}
	}
	var all []model.Volume
	for _, vg := range slices.Sorted(maps.Keys(listings)) {
		if inv := listings[vg]; inv != nil {
			all = append(all, inv.volumes()...)
		}
	}
	return model.WithoutDisplaced(all), nil
}

// layout locates the volumes of a VG on its physical volumes.
func (ct *Catalog) layout(ctx context.Context, vg string) (lvm.Placement, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return lvm.Placement{}, err
	}
	inv, err := ct.List(ctx, vg)
	if inv == nil {
		return lvm.Placement{}, err
	}
	return view.Read(ctx, inv, view.Stamp{}, func() (lvm.Placement, error) { return ct.LVM.Placement(ctx, inv.volumes()) })
}

// FirstExtents locates the start of each volume of a VG.
func (ct *Catalog) FirstExtents(ctx context.Context, vg string) (map[string]lvm.Extent, error) {
	p, err := ct.layout(ctx, vg)
	return p.First, err
}

// Segments locates the areas of each linear volume of a VG.
func (ct *Catalog) Segments(ctx context.Context, vg string) (map[string][]lvm.Extent, error) {
	p, err := ct.layout(ctx, vg)
	return p.Segments, err
}
