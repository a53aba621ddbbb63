package deps

import (
	"context"

	"virtlvm/internal/disk/chain"
)

// ForgetRemovedLayers drops from a tree the unused layers whose volumes were deleted, or replaced by others of the same names.
// Call it before working on all layers of a tree that was read from a record.
func ForgetRemovedLayers(ctx context.Context, e Engine, tree *chain.Tree) error {
	return tree.ForgetRemoved(func(l chain.Layer) (bool, error) {
		volume, err := e.Lookup(ctx, l.Volume)
		if IsNotFound(err) {
			return true, nil
		}
		return volume.ID != l.ID, err
	})
}
