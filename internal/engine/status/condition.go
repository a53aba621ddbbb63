package status

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
)

// Condition is what there is of one VG on this host, for `virtlvm check`.
type Condition struct {
	VG      lvm.VG
	Managed bool
	// Claimed: it has no lvmlockd, and its volumes are claimed among its hosts.
	Claimed bool
	// Stuck and Err say why nothing more is known; Stuck: an LVM command hangs.
	Stuck bool
	Err   error
	// Unlocked: read without a lock, so that it may be out of date.
	Unlocked bool
	Started  bool // its lockspace
	Volumes  []VolumeCondition
}

// VolumeCondition is a volume and what this host has of it.
type VolumeCondition struct {
	model.Volume
	Actual model.Actual
	// Held: a hold wants it, or one that is protected by the same lock.
	Held bool
	// Unshareable says why it cannot be active on two hosts, as a live migration needs it;
	// "" if it can.
	Unshareable string
}

// Conditions looks at every VG that this host sees. It reads no lease and changes nothing.
// VGs that are not managed come with their volumes and without locks.
func (rp *Reporter) Conditions(ctx context.Context) ([]Condition, error) {
	vgs, err := rp.Catalog.Groups(ctx)
	if err != nil {
		return nil, api.NewError(executor.KindOf(err), fmt.Sprintf("cannot list the volume groups: %v", err))
	}
	now, observeErr := rp.Observer.Observe(ctx)
	all := make([]Condition, 0, len(vgs))
	for _, vg := range vgs {
		c := Condition{VG: vg, Started: observeErr == nil && now.Started(vg.Name)}
		managed, err := rp.Scope.Manages(vg.Name, vg.LockType)
		c.Managed = managed && err == nil
		c.Claimed = c.Managed && vg.LockType == "none"
		c.Stuck = rp.Queues.Stuck(vg.Name) != ""
		inv, err := rp.Catalog.List(ctx, vg.Name)
		switch {
		case err != nil:
			c.Err = err
		case inv != nil:
			c.Unlocked = inv.Unlocked
			c.Volumes = rp.conditionsOf(inv, now)
		}
		if c.Err == nil && c.Managed {
			c.Err = observeErr // without the locks its volumes say nothing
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
