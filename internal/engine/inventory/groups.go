package inventory

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// Groups returns the current VGs of this host, managed or not.
func (ct *Catalog) Groups(ctx context.Context) ([]lvm.VG, error) {
	return ct.groupsAt(ctx, ct.versions(ctx))
}

// groupsAt returns the VGs of some versions or later ones. It runs vgs unless each is known from the last one, or from its text.
func (ct *Catalog) groupsAt(ctx context.Context, versions map[string]vgread.Version) ([]lvm.VG, error) {
	if versions == nil {
		return ct.sharedGroups(ctx)
	}
	ct.mu.Lock()
	reported := ct.reported.byVersion
	ct.mu.Unlock()

	var all []lvm.VG
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		if versions[name] == "" {
			return ct.sharedGroups(ctx)
		}
		if vg, isUnchanged := reported[groupVersion{name, versions[name]}]; isUnchanged {
			all = append(all, vg)
			continue
		}
		text := ct.readText(ctx, name)
		if text == nil {
			return ct.sharedGroups(ctx)
		}
		all = append(all, text.VG)
	}
	return all, nil
}

// sharedGroups is ReportGroups, but observers share one report.
func (ct *Catalog) sharedGroups(ctx context.Context) ([]lvm.VG, error) {
	if !view.OnlyObserves(ctx) {
		return ct.ReportGroups(ctx)
	}
	all, err := view.Read(ctx, viewKey{ct, ""}, view.Stamp{At: ct.Uptime()}, func() ([]lvm.VG, error) { return ct.ReportGroups(ctx) })
	return slices.Clone(all), err
}

// managed returns the names of the managed ones among some VGs, in order.
func (ct *Catalog) managed(vgs []lvm.VG) (names []string) {
	for _, vg := range vgs {
		if ours, _ := ct.Scope.Manages(vg.Name, vg.LockType); ours { //nolint:errcheck // an unsupported lock type is not managed
			names = append(names, vg.Name)
		}
	}
	slices.Sort(names)
	return names
}

func cannotListGroups(err error) error {
	return api.Errorf(executor.KindOf(err), "cannot list the volume groups: %v", err)
}

// ManagedVGs lists the managed VGs. If only is set, it verifies that this VG is managed.
func (ct *Catalog) ManagedVGs(ctx context.Context, only string) ([]string, error) {
	if err := ct.Signals.AwaitReady(ctx); err != nil {
		return nil, err
	}
	return ct.ScopedVGs(ctx, only)
}

// ScopedVGs is ManagedVGs without waiting for the first pass.
func (ct *Catalog) ScopedVGs(ctx context.Context, only string) ([]string, error) {
	vgs, err := ct.Groups(ctx)
	if err != nil {
		return nil, cannotListGroups(err)
	}
	managed := ct.managed(vgs)
	if only == "" {
		return managed, nil
	}
	if slices.Contains(managed, only) {
		return []string{only}, nil
	}
	i := slices.IndexFunc(vgs, func(vg lvm.VG) bool { return vg.Name == only })
	if i < 0 {
		return nil, api.Errorf(api.KindNotFound, "volume group %s was not found on this host", only)
	}
	return nil, api.Errorf(api.KindOutOfScope, "volume group %s is not managed by virtlvm (lock type %s)", only, vgs[i].LockType)
}

// UUIDOf returns the UUID of a managed VG.
func (ct *Catalog) UUIDOf(ctx context.Context, vg string) (string, error) {
	known := ct.Scope.VGs()
	for range 2 {
		for _, g := range known {
			//nolint:errcheck // a VG with an unsupported lock type is not managed
			if ours, _ := ct.Scope.Manages(g.Name, g.LockType); ours && g.Name == vg {
				return g.UUID, nil
			}
		}
		var err error
		if known, err = ct.Groups(ctx); err != nil { // it may be new
			return "", api.Errorf(executor.KindOf(err), "cannot list the volume groups of %s: %v", ct.Host, err)
		}
	}
	return "", api.Errorf(api.KindNotFound, "%s has no managed volume group %s", ct.Host, vg)
}

// groupOf returns a list that contains the VG if it exists. It prefers the listing of its volumes, so that another VG
// cannot make it fail.
func (ct *Catalog) groupOf(ctx context.Context, vg string) ([]lvm.VG, error) {
	if inv, err := ct.List(ctx, vg); err == nil && inv != nil {
		for _, v := range inv.ByName {
			return []lvm.VG{{Name: vg, LockType: v.LockType, ExtentSize: v.VGExtentSize, Free: v.VGFree}}, nil
		}
	}
	return ct.Groups(ctx)
}

// Evacuating reports whether a VG takes no new volumes. It reads the VGs only if the last survey has said so.
func (ct *Catalog) Evacuating(ctx context.Context, vg string) bool {
	tagged := func(g lvm.VG) bool { return g.Name == vg && slices.Contains(g.Tags, model.TagEvacuating) }
	if !slices.ContainsFunc(ct.Scope.VGs(), tagged) {
		return false
	}
	all, err := ct.Groups(ctx)
	return err != nil || slices.ContainsFunc(all, tagged)
}
