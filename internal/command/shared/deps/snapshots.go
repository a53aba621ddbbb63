package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
)

// SnapshotDamage says why the layers of a snapshot cannot be trusted, or returns "".
func SnapshotDamage(ctx context.Context, e Engine, tree *chain.Tree, snap *chain.Snapshot) (string, error) {
	for _, top := range snap.Disks {
		for _, layer := range tree.Chain(top) {
			if layer.Volume == "" {
				continue
			}
			volume, err := e.Lookup(ctx, layer.Volume)
			if err != nil && !IsNotFound(err) {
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
