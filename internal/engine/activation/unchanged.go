package activation

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/inventory"
)

// Callers decide by a listing, and lock afterwards. In between, another host can tag a volume and release it. An acquisition
// therefore succeeds only if its volumes are, under their locks, as the caller has listed them.
//
// Steps:
//  1. Compare the caller's volumes with the latest listing of the VG.
//  2. Activate them on condition that the VG still has the sequence number of that listing. That usually ends the acquisition.
//  3. Otherwise nothing was locked: list the VG, and repeat from step 1.
//  4. If the VG keeps changing, activate them without a condition, list the VG, and compare.
//
// The latest listing is thus never older than a lock of this host, so step 1 suffices for a volume that is already locked.

const (
	// conditionalAttempts is how often step 2 is tried. Unlike step 4, it leaves the last holder of a refused volume in its lease.
	conditionalAttempts = 2
	// decisions is how often a caller decides anew before it gives up.
	decisions = 3
)

var errChanged = errors.New("the volume is no longer as it was listed")

// untilUnchanged repeats an attempt that lists and acquires volumes, for as long as they change in between.
func untilUnchanged[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	for range decisions - 1 {
		result, err := attempt()
		if !errors.Is(err, errChanged) {
			return result, err
		}
		view.Refresh(ctx)
	}
	return attempt()
}

func changed(v model.Volume) error {
	return api.WrapError(api.KindInUse, v.Name()+" has changed while it was being locked; try again", errChanged)
}

// activate brings the volumes that the members want in a mode to that mode, and fails the members whose volumes have changed.
func (lp *LockdProtocol) activate(ctx context.Context, vg string, mode model.LockMode, members []*member) {
	relying := slices.DeleteFunc(slices.Clone(members), func(m *member) bool {
		return m.err != nil || m.ListsAgain || len(m.wanting[mode]) == 0
	})
	change := lockChange{kind: "activate", mode: mode}
	if len(relying) == 0 {
		lp.lvchange(ctx, change, members)
		return
	}

	for range conditionalAttempts {
		latest := lp.Catalog.LastListing(vg)
		each(ctx, relying, func(_ context.Context, m *member) error { return m.checkListed(latest) })
		if latest.Sequence == 0 {
			break
		}
		change.sequence = latest.Sequence
		if skipped := lp.lvchange(ctx, change, members); !skipped {
			return
		}
		lp.listAgain(ctx, vg, relying)
	}
	change.sequence = 0
	lp.lvchange(ctx, change, members)
	lp.listAgain(ctx, vg, relying)
}

// listAgain fails the members whose volumes are no longer as they have listed them.
func (lp *LockdProtocol) listAgain(ctx context.Context, vg string, members []*member) {
	now, err := lp.list(ctx, vg)
	each(ctx, members, func(_ context.Context, m *member) error {
		if err != nil {
			return err
		}
		return m.checkListed(now)
	})
}

func (lp *LockdProtocol) list(ctx context.Context, vg string) (*inventory.Listing, error) {
	now, err := lp.Catalog.List(view.New(ctx), vg)
	if err != nil {
		return nil, err
	}
	if now == nil {
		return nil, inventory.MissingVG(vg)
	}
	return now, nil
}

// checkLatest compares the volumes of a member with the last listing, and reads the VG only to confirm a difference.
func (lp *LockdProtocol) checkLatest(ctx context.Context, vg string, m *member) error {
	if m.ListsAgain || m.checkListed(lp.Catalog.LastListing(vg)) == nil {
		return nil
	}
	now, err := lp.list(ctx, vg)
	if err != nil {
		return err
	}
	return m.checkListed(now)
}

// checkListed compares the volumes of a member with those that have their names in a listing. LVM commands take names, not UUIDs.
func (m *member) checkListed(listing *inventory.Listing) error {
	for _, n := range m.needs {
		now := listing.ByName[n.Volume.LV]
		if now.ID != n.Volume.ID && model.IsGuest(m.Owner) {
			return api.Errorf(api.KindInUse, "%s was replaced or removed while the guest was starting; try again", n.Volume.Name())
		}
		if now.ID != n.Volume.ID {
			return changed(n.Volume)
		}
		// A guest that arrives running has the current disks, whatever its source tags meanwhile.
		if !m.Incoming && !slices.Equal(now.Tags, n.Volume.Tags) {
			return changed(n.Volume)
		}
	}
	return nil
}
