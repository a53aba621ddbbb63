package managedlv

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
)

// SnapshotDamage says why the layers of a snapshot cannot be trusted, or returns "".
func SnapshotDamage(ctx context.Context, e Finder, tree *chain.Tree, snap *chain.Snapshot) (string, error) {
	for _, top := range snap.Disks {
		for _, layer := range tree.Chain(top) {
			if layer.Volume == "" {
				continue
			}
			volume, err := e.Lookup(ctx, layer.Volume)
			if err != nil && !inventory.IsGone(err) {
				return "", err
			}
			if err != nil || volume.ID != layer.ID {
				return layer.Volume + " was removed, renamed or replaced", nil
			}
			thawed := tree.Frozen(layer.Path) && !volume.Frozen()
			if thawed || volume.HasTag(model.TagModified) || volume.HasTag(model.TagSuperseded) {
				return layer.Volume + " was modified outside virtlvm, for example by 'virsh blockcommit'", nil
			}
		}
	}
	return snap.Damage, nil
}

// ForgetRemovedLayers drops from a tree the unused layers whose volumes were deleted, or replaced by others of the same names.
// Call it before working on all layers of a tree that was read from a record.
func ForgetRemovedLayers(ctx context.Context, e Finder, tree *chain.Tree) error {
	return tree.ForgetRemoved(func(l chain.Layer) (bool, error) {
		volume, err := e.Lookup(ctx, l.Volume)
		if inventory.IsGone(err) {
			return true, nil
		}
		return volume.ID != l.ID, err
	})
}
