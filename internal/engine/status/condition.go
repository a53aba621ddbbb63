package status

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// Condition is the local state of a VG, for `virtlvm check`.
type Condition struct {
	VG      lvm.VG
	Managed bool
	// Claimed is set if the VG uses claims instead of lvmlockd.
	Claimed bool
	// Stuck is set if an LVM command hangs. Err explains missing information.
	Stuck bool
	Err   error
	// Unlocked is set if the metadata was read without a lock and may be out of date.
	Unlocked bool
	Started  bool // its lockspace
	Volumes  []VolumeCondition
	Space    capacity.Group
	Count    int // of all its volumes
}

// VolumeCondition is a volume with its local state.
type VolumeCondition struct {
	model.Volume
	Actual model.Actual
	// Held is set if a hold exists on any volume with the same lock.
	Held bool
	// Unshareable is the reason, if any, why the volume cannot be active on two hosts.
	Unshareable string
}

// Conditions returns the state of all VGs, including unmanaged ones, as LVM itself reports them. It reads no leases.
func (rp *Reporter) Conditions(ctx context.Context) ([]Condition, error) {
	vgs, err := rp.Catalog.ReportGroups(ctx)
	if err != nil {
		return nil, api.Errorf(executor.KindOf(err), "cannot list the volume groups: %v", err)
	}
	now, observeErr := rp.Observer.Observe(ctx)
	all := make([]Condition, 0, len(vgs))
	for _, vg := range vgs {
		c := Condition{VG: vg, Started: observeErr == nil && now.Started(vg.Name)}
		managed, err := rp.Scope.Manages(vg.Name, vg.LockType)
		c.Managed = managed && err == nil
		c.Claimed = c.Managed && vg.LockType == "none"
		c.Stuck = rp.Queues.Stuck(vg.Name) != ""
		inv, err := rp.Catalog.Report(ctx, vg.Name)
		switch {
		case err != nil:
			c.Err = err
		case inv != nil:
			if c.Managed {
				rp.identify(ctx, inv)
			}
			c.Unlocked, c.Space = inv.Unlocked, rp.Catalog.KnownSpace(vg)
			c.Count = len(inv.ByName)
			c.Volumes = rp.conditionsOf(inv, now)
		}
		if c.Err == nil && c.Managed {
			c.Err = observeErr // volume states are meaningless without the locks
		}
		all = append(all, c)
	}
	return all, nil
}

func (rp *Reporter) conditionsOf(inv *inventory.Listing, now inventory.Observation) []VolumeCondition {
	locks := map[string]bool{}
	for h := range rp.Holds.All() {
		locks[h.LockLV] = true
	}
	var all []VolumeCondition
	for _, name := range slices.Sorted(maps.Keys(inv.ByName)) {
		v := inv.ByName[name]
		all = append(all, VolumeCondition{
			Volume: v, Actual: now.OfVolume(v), Held: locks[v.LockLV], Unshareable: inv.Unshareable(v),
		})
	}
	return slices.Clip(all)
}
