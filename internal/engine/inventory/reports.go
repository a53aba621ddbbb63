package inventory

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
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
	return view.Read(ctx, report{ct, name, vg}, ct.stamp(vg), read)
}

// stamp identifies the present state of a VG.
func (ct *Catalog) stamp(vg string) view.Stamp {
	return view.Stamp{Version: ct.Queues.Changes()[vg], At: ct.Uptime()}
}

type amongOthersKey struct{}

// IgnoreOtherCommands returns a context whose listings outlast the changes of other commands on this host, as they outlast those of other
// hosts. It is for commands that run by the dozen, each of which would list the VG again after every step of another. Their own
// changes are read back into the view, an exclusive lock empties it, and FindLocked is always current.
func IgnoreOtherCommands(ctx context.Context) context.Context {
	return context.WithValue(ctx, amongOthersKey{}, true)
}

// RequireFresh returns a context whose listings are read under the lock, and after this host's last change. It undoes IgnoreOtherCommands,
// and leaves the view of a display.
func RequireFresh(ctx context.Context) context.Context {
	return context.WithValue(view.ForDecision(ctx), amongOthersKey{}, nil)
}

// viewed returns the listing that the context's view has for a version of a VG.
func (ct *Catalog) viewed(ctx context.Context, vg string, version uint64) (inv *Listing, found bool) {
	if ctx.Value(amongOthersKey{}) != nil {
		version = view.AnyVersion
	}
	inv, _, found = view.Peek[*Listing](ctx, report{ct, "volumes", vg}, view.Stamp{Version: version, At: ct.Uptime()})
	return inv, found
}

type togetherKey struct{}

// ListAllVGs returns a context in which the listing of one VG reads all of them, for a caller that needs the others next.
func ListAllVGs(ctx context.Context) context.Context {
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
	if all := ct.updateAll(ctx, changes); all != nil {
		return all
	}
	//nolint:errcheck // the VGs are then read one by one
	all, _ := view.Read(ctx, report{ct, "volumes", ""}, now, func() (map[string]*Listing, error) {
		if ct.hungListing() != nil {
			return nil, nil
		}
		defer api.WaitingFor(ctx, "LVM to read the volume groups")()
		if view.IsDisplay(ctx) {
			return ct.readForDisplay(ctx), nil
		}
		all, _ := batch.Read(ctx, ct.Resumed, &ct.allReaders, "the volume groups", ct.readAll) //nolint:errcheck // the view keeps nil too
		for vg, inv := range all {
			view.Supersede(ctx, report{ct, "volumes", vg}, view.Stamp{Version: changes[vg], At: now.At}, inv)
		}
		if all != nil {
			view.Supersede(ctx, report{ct, "first of all", ""}, view.Stamp{At: now.At}, allListings{all, changes})
		}
		return all, nil
	})
	return all
}

// allListings is a report of listAll, with the changes that had preceded it.
type allListings struct {
	byVG    map[string]*Listing
	changes map[string]uint64
}

// updateAll returns an earlier report of listAll in which the VGs that this host has changed since are replaced, provided that
// the view has a newer listing of each. That is usual, because each change is read back.
func (ct *Catalog) updateAll(ctx context.Context, changes map[string]uint64) map[string]*Listing {
	earlier, _, found := view.Peek[allListings](ctx, report{ct, "first of all", ""}, view.Stamp{At: ct.Uptime()})
	if !found {
		return nil
	}
	all := maps.Clone(earlier.byVG)
	for vg, version := range changes {
		if version == earlier.changes[vg] {
			continue
		}
		inv, found := ct.viewed(ctx, vg, version)
		if !found || inv == nil || all[vg] == nil {
			return nil
		}
		all[vg] = inv
	}
	return all
}

// readAll runs the report of listAll.
func (ct *Catalog) readAll(ctx context.Context) (map[string]*Listing, error) {
	if hung := ct.hungListing(); hung != nil {
		return nil, hung
	}
	number := ct.reports.Add(1)
	vols, unlocked, err := ct.LVM.AllVolumes(ctx)
	if err != nil {
		ct.noteIfHung(err)
		return nil, err
	}
	all := map[string]*Listing{}
	for vg, vols := range ct.byManagedVG(vols) {
		header := Listing{VG: vg, lockType: vols[0].LockType, Unlocked: slices.Contains(unlocked.VGs, vg)}
		header.Sequence = vols[0].VGSequence
		header.report = number
		header.Holder = ct.noteLock(ctx, vg, slices.Contains(unlocked.Contended, vg))
		all[vg] = ct.register(header, vols)
	}
	return all, nil
}

// readForDisplay is readAll without a lock. Its listings stay in the view: they never become the latest ones of their VGs.
func (ct *Catalog) readForDisplay(ctx context.Context) map[string]*Listing {
	vols, err := ct.LVM.AllVolumesWithoutLock(ctx)
	if err != nil {
		ct.noteIfHung(err)
		return nil
	}
	all := map[string]*Listing{}
	for vg, vols := range ct.byManagedVG(vols) {
		all[vg] = newListing(Listing{VG: vg, lockType: vols[0].LockType, forDisplay: true}, vols)
		ct.Scope.SetLockType(vg, vols[0].LockType)
	}
	return all
}

func (ct *Catalog) noteIfHung(err error) {
	if timeout, hung := errors.AsType[*run.TimeoutError](err); hung {
		ct.setHungListing(timeout)
	}
}

func (ct *Catalog) byManagedVG(vols []model.Volume) map[string][]model.Volume {
	byVG := map[string][]model.Volume{}
	for _, v := range vols {
		byVG[v.VG] = append(byVG[v.VG], v)
	}
	maps.DeleteFunc(byVG, func(vg string, vols []model.Volume) bool {
		ours, _ := ct.Scope.Manages(vg, vols[0].LockType) //nolint:errcheck // a VG with an unsupported lock type is not managed
		return !ours
	})
	return byVG
}

// VGsWithVolumes returns the managed VGs in order. It may omit empty ones, and leaves the listings in the context's view.
func (ct *Catalog) VGsWithVolumes(ctx context.Context) ([]string, error) {
	if listings := ct.listAll(ctx); listings != nil {
		return slices.Sorted(maps.Keys(listings)), nil
	}
	return ct.ScopedVGs(ctx, "")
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
	var byVG [][]model.Volume
	for _, vg := range slices.Sorted(maps.Keys(listings)) {
		if inv := listings[vg]; inv != nil {
			byVG = append(byVG, inv.sorted)
		}
	}
	return model.WithoutDisplaced(slices.Concat(byVG...)), nil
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
