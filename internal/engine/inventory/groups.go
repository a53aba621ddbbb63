package inventory

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/san/lvm"
)

// Groups lists the VGs of this host. If LVM's global lock is unavailable, for example because a vgremove hangs
// elsewhere, it lists those with a started lockspace. While a listing hangs, further calls fail immediately.
func (ct *Catalog) Groups(ctx context.Context) ([]lvm.VG, error) {
	return shared(ctx, ct, "groups", "", func() ([]lvm.VG, error) { return ct.groups(ctx) })
}

// hungListing returns the timeout of a listing of all VGs that is still running, or nil.
func (ct *Catalog) hungListing() *run.TimeoutError {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if ct.listing != nil {
		select {
		case <-ct.listing.Done:
			ct.listing = nil
		default:
		}
	}
	return ct.listing
}

func (ct *Catalog) setHungListing(timeout *run.TimeoutError) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.listing = timeout
}

func (ct *Catalog) groups(ctx context.Context) ([]lvm.VG, error) {
	if hung := ct.hungListing(); hung != nil {
		return nil, hung
	}
	if view.IsDisplay(ctx) {
		all, err := ct.LVM.VGsWithoutLock(ctx)
		ct.noteIfHung(err)
		return all, err
	}
	all, err := ct.LVM.VGs(ctx)
	err = ct.noteLocks(ctx, all, err)
	ct.Health.Set("volume groups", alarm.Unlisted.If(err, alarm.About{}))
	timeout, _ := errors.AsType[*run.TimeoutError](err)
	ct.setHungListing(timeout)
	if !withoutGlobalLock(err) {
		return all, err
	}
	now, observeErr := ct.Observer.Observe(ctx)
	if observeErr != nil {
		return nil, err
	}
	var started []string
	for _, vg := range slices.Sorted(maps.Keys(now.Locks.VGs)) {
		if now.Started(vg) && !now.Claimed[vg] { // a VG with claims may be invisible here
			started = append(started, vg)
		}
	}
	if len(started) == 0 {
		return nil, err
	}
	return ct.LVM.VGs(ctx, started...)
}

// withoutGlobalLock reports whether LVM failed to acquire its global lock.
func withoutGlobalLock(err error) bool {
	var e *lvm.Error
	return errors.As(err, &e) && slices.ContainsFunc(e.Failures, func(f lvm.Failure) bool {
		return f.Kind == lvm.GlobalLockHeld || f.Kind == lvm.GlobalLockFailed
	})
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
		return nil, api.Errorf(executor.KindOf(err), "cannot list the volume groups: %v", err)
	}
	var all []string
	for _, vg := range vgs {
		ours, _ := ct.Scope.Manages(vg.Name, vg.LockType) //nolint:errcheck // a VG with an unsupported lock type is not managed
		if only != "" && vg.Name == only && !ours {
			return nil, api.Errorf(api.KindOutOfScope, "volume group %s is not managed by virtlvm (lock type %s)", only, vg.LockType)
		}
		if ours && (only == "" || vg.Name == only) {
			all = append(all, vg.Name)
		}
	}
	if only != "" && len(all) == 0 {
		return nil, api.Errorf(api.KindNotFound, "volume group %s was not found on this host", only)
	}
	return all, nil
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

// groupOf returns a list that contains the VG if it exists. A listing of its volumes, which callers need anyway,
// spares a vgs.
func (ct *Catalog) groupOf(ctx context.Context, vg string) ([]lvm.VG, error) {
	if inv, err := ct.List(ctx, vg); err == nil && inv != nil {
		for _, v := range inv.ByName {
			return []lvm.VG{{Name: vg, LockType: v.LockType, ExtentSize: v.VGExtentSize, Free: v.VGFree}}, nil
		}
	}
	return ct.Groups(ctx)
}

// Evacuating reports whether a VG takes no new volumes. It runs LVM only if the last survey has said so.
func (ct *Catalog) Evacuating(ctx context.Context, vg string) bool {
	tagged := func(g lvm.VG) bool { return g.Name == vg && slices.Contains(g.Tags, model.TagEvacuating) }
	if !slices.ContainsFunc(ct.Scope.VGs(), tagged) {
		return false
	}
	all, err := ct.Groups(ctx)
	return err != nil || slices.ContainsFunc(all, tagged)
}
