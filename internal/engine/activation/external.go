package activation

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/message"
)

// RetainActive takes over the matching volumes that another program has activated and that have no hold, and returns
// them. They become retained if the lock backend supports that. It activates nothing.
func (tf *Transfers) RetainActive(ctx context.Context, vg string, match func(model.Volume) bool) ([]model.Volume, error) {
	unlock, err := tf.Queues.Lock(ctx, vg)
	if err != nil {
		return nil, err
	}
	defer unlock()
	vols, err := tf.Catalog.Inventory(ctx, vg)
	if err != nil {
		return nil, err
	}
	now, err := tf.Observer.Observe(ctx)
	if err != nil {
		return nil, err
	}
	vols = slices.DeleteFunc(vols, func(v model.Volume) bool {
		return !match(v) || !now.OfVolume(v).Active || len(tf.Holds.HoldsOf(v.ID)) > 0
	})
	tf.Holds.Commit(ctx, func(tx *hold.Tx) {
		for _, v := range vols {
			if !now.Claimed[vg] && now.OfVolume(v).Is(model.ModeEX) {
				retain(tx, v)
			}
		}
	})
	return vols, nil
}

func retain(tx *hold.Tx, v model.Volume) model.Hold {
	return tx.Apply(hold.Acquire, tx.New(model.OwnerRetained, "", model.Need{Volume: v, Role: model.RoleWritable}))
}

// ReleaseClosed releases the volumes from RetainActive that have not gained an owner, and restores the lock modes of
// all held volumes. On error it returns the volumes that are left, such as open ones.
func (tf *Transfers) ReleaseClosed(ctx context.Context, vg string, vols []model.Volume) (open []model.Volume, err error) {
	unlock, err := tf.Queues.Lock(ctx, vg)
	if err != nil {
		return vols, err
	}
	defer unlock()
	counts, err := tf.Verifier.LVM.OpenCounts(ctx)
	if err != nil {
		return vols, err
	}
	tf.Holds.Commit(ctx, func(tx *hold.Tx) {
		owned := map[model.VolumeID]bool{}
		for h := range tx.All() {
			owned[h.Volume] = owned[h.Volume] || h.Owner != model.OwnerRetained
		}
		for _, v := range vols {
			switch {
			case owned[v.ID]:
			case counts[v.ID.DMUUID()] > 0:
				open = append(open, v)
			default:
				tx.Apply(hold.Release, retain(tx, v))
			}
		}
	})
	tf.Reconciler.reconcileLocked(context.WithoutCancel(ctx), vg)
	if len(open) > 0 {
		return open, fmt.Errorf("cannot release open volumes: %s", message.List(model.Names(open)))
	}
	return nil, nil
}
