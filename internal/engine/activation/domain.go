package activation

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
)

// AcquireDomain acquires all volumes of a guest or none, and returns the images that it found.
func (aq *Acquirer) AcquireDomain(ctx context.Context, t Request, walks []inventory.Walk) ([]inventory.Image, error) {
	aq.metCommand.Delete(t.Owner)
	return untilUnchanged(ctx, func() ([]inventory.Image, error) {
		images, acquired, err := aq.acquireChains(ctx, t, walks)
		if err != nil {
			aq.Rollback(context.WithoutCancel(ctx), acquired)
			walks = aq.Resolver.Rewound(walks)
			return nil, err
		}
		return images, nil
	})
}

// acquireChains proceeds one level of the backing chains at a time, because a header can be read only once its volume is
// locked. It returns what it has acquired even with an error.
func (aq *Acquirer) acquireChains(ctx context.Context, t Request, walks []inventory.Walk) ([]inventory.Image, []Acquired, error) {
	level, err := aq.topLevel(ctx, t, walks)
	if err != nil {
		return nil, nil, err
	}

	var images []inventory.Image
	var acquired []Acquired
	for len(level) > 0 {
		images = append(images, level...)
		needs, err := inventory.MergeNeeds(images) // of all levels, to detect a volume that appears in two of them
		if err != nil {
			return nil, acquired, err
		}

		added, err := aq.acquireMissing(ctx, t, needs, acquired)
		acquired = append(acquired, added...)
		if err != nil {
			return nil, acquired, err
		}
		if err := aq.checkSharers(ctx, added); err != nil {
			return nil, acquired, err
		}

		level, err = aq.nextLevel(ctx, walks)
		if err != nil {
			return nil, acquired, err
		}
	}
	if err := aq.checkRecordHeld(t, images); err != nil {
		return nil, acquired, err
	}
	return images, acquired, aq.checkSwitches(t, images, true) // again, with the whole chains and the tags that are now known
}

// checkRecordHeld fails if the guest was registered between its listing and its locks.
func (aq *Acquirer) checkRecordHeld(t Request, images []inventory.Image) error {
	record, registered := aq.Catalog.CachedRecord(t.Owner)
	if !registered || record.Retired() || !aq.Settings().Scope(record.VG) {
		return nil
	}
	besideDisks := slices.ContainsFunc(images, func(im inventory.Image) bool { return im.Managed && im.Ref.VG == record.VG })
	held := slices.ContainsFunc(images, func(im inventory.Image) bool { return im.Ref.LV == record.LV })
	if besideDisks && !held {
		return changed(record)
	}
	return nil
}

// topLevel returns the top images of a guest and, if it is registered, its record. It makes the checks that need no lock.
func (aq *Acquirer) topLevel(ctx context.Context, t Request, walks []inventory.Walk) ([]inventory.Image, error) {
	images, err := aq.nextLevel(ctx, walks)
	if err != nil {
		return nil, err
	}
	if model.IsGuest(t.Owner) {
		record, err := aq.Resolver.Record(ctx, t.Owner, images)
		if err != nil {
			return nil, err
		}
		images = append(images, record...)
	}
	if t.Check != nil {
		if err := t.Check(ctx, images); err != nil {
			return nil, err
		}
	}
	return images, aq.checkSwitches(t, images, false)
}

// nextLevel returns the next images of a guest's chains, or none at their end.
func (aq *Acquirer) nextLevel(ctx context.Context, walks []inventory.Walk) ([]inventory.Image, error) {
	images, err := aq.Resolver.Next(ctx, walks)
	if err != nil {
		return nil, err
	}
	if err := aq.Resolver.AwaitStorage(ctx, images); err != nil {
		return nil, err
	}
	return images, aq.Resolver.CheckUncontended(images)
}

// acquireMissing acquires the needs that are not in have, one VG at a time.
func (aq *Acquirer) acquireMissing(ctx context.Context, t Request, needs []model.Need, have []Acquired) ([]Acquired, error) {
	done := map[model.VolumeID]bool{}
	for _, h := range have {
		done[h.volume.ID] = true
	}
	for _, h := range aq.Holds.HoldsBy(t.Owner) {
		// Incoming volumes remain shared until the migration ends.
		done[h.Volume] = done[h.Volume] || h.Phase == model.PhaseIncoming
	}
	byVG := map[string][]model.Need{}
	for _, n := range needs {
		if done[n.Volume.ID] {
			continue
		}
		if err := checkContent(n.Volume, n.Role, t.Guest); err != nil {
			return nil, err
		}
		byVG[n.Volume.VG] = append(byVG[n.Volume.VG], n)
	}
	var all []Acquired
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		got, err := aq.acquireContended(ctx, t, vg, byVG[vg])
		all = append(all, got...)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}
