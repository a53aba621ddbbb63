package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
)

// pivotTarget returns the layer into which 'virsh blockcommit --pivot' has committed a former top layer, or "". gone is
// set if the top layer no longer exists.
func (k base) pivotTarget(ctx context.Context, guest *subject, top string) (target string, gone bool, err error) {
	volume, found, err := k.volumeOf(ctx, guest.Layers[top])
	if err != nil {
		return "", false, err
	}
	if found && !volume.HasTag(model.TagSuperseded) {
		return "", false, nil
	}
	spent := found && volume.Format() == "" // the pivot removes that tag

	for _, layer := range guest.Chain(guest.Layers[top].Parent) {
		if layer.Foreign {
			break
		}
		below, _, err := k.volumeOf(ctx, layer)
		if err != nil {
			return "", false, err
		}

		// A commit without a pivot also modifies its base, so that tag alone is not enough.
		tookOver := !below.Frozen() || guest.readByOtherDisk(layer.Path, top) || spent
		if below.HasTag(model.TagModified) && tookOver {
			return layer.Path, !found, nil
		}
	}
	return "", !found, nil
}

// readByOtherDisk reports whether the chain of an active layer other than top includes a layer.
func (s *subject) readByOtherDisk(path, top string) bool {
	for _, active := range s.Active {
		if active != top && s.Reads(active, path) {
			return true
		}
	}
	return false
}

// recordPivots corrects the active layers from the tags, for a guest whose current definition is not available.
func (k base) recordPivots(ctx context.Context, guest *subject) error {
	for disk, top := range guest.Active {
		for top != "" { // a disk may have been pivoted several times
			next, _, err := k.pivotTarget(ctx, guest, top)
			if err != nil {
				return err
			}
			if next != "" {
				guest.Observe(disk, guest.Chain(next))
			}
			top = next
		}
	}
	return nil
}

// discardDeadLeaves turns into garbage the former top layers that were removed, or that virsh has committed. Otherwise
// they would be taken for detached disks, and committed again.
func (k base) discardDeadLeaves(ctx context.Context, guest *subject) error {
	for _, path := range slices.Sorted(maps.Keys(guest.Layers)) {
		if !guest.Detached(path) {
			continue
		}
		target, gone, err := k.pivotTarget(ctx, guest, path)
		if err != nil {
			return err
		}
		if gone || target != "" {
			guest.Apply("", chain.Step{Top: guest.Layers[path]})
		}
	}
	return nil
}

// recordCommits updates the tree for the layers that manual pivots have made writable again. They contain data that is
// in no snapshot, whether or not their disk is still attached.
func (k base) recordCommits(ctx context.Context, guest *subject) error {
	var thawed []string
	for path, layer := range guest.Layers {
		recordedAsFrozen := len(guest.Children(path)) > 0 || guest.Frozen(path)
		if layer.Foreign || !recordedAsFrozen {
			continue
		}
		volume, _, err := k.volumeOf(ctx, layer)
		if err != nil {
			return err
		}
		if volume.HasTag(model.TagModified) && !volume.Frozen() {
			guest.Thaw(path)
			thawed = append(thawed, path)
		}
	}

	for { // after several pivots, the next leaf is dead too
		before := len(guest.Layers)
		if err := k.discardDeadLeaves(ctx, guest); err != nil {
			return err
		}
		if len(guest.Layers) == before {
			break
		}
	}

	for _, path := range thawed {
		guest.Isolate(path)
	}
	return nil
}

// reclaim takes back the frozen layers that stayed when the last snapshot was deleted, because they had several overlays
// then. With a single overlay left, a deletion can merge them.
func (k deletion) reclaim(ctx context.Context, guest *subject) {
	for _, path := range slices.Sorted(maps.Keys(guest.Layers)) {
		for layer := guest.Layers[path]; !layer.Foreign && layer.Generated(); layer = guest.Layers[layer.Parent] {
			below := guest.Layers[layer.Parent]
			if !k.reclaimable(ctx, guest, below) {
				break
			}
			below.Foreign = false
			guest.Layers[below.Path] = below
		}
	}
}

// reclaimable reports whether a foreign layer is known to be a frozen volume that nothing but the guest depends on.
func (k deletion) reclaimable(ctx context.Context, guest *subject, layer chain.Layer) bool {
	if !layer.Foreign || layer.Volume == "" {
		return false
	}
	content, err := k.describePrivate(ctx, guest, layer)
	if err != nil {
		return false
	}

	owner, owned := content.OwningGuest()
	ownedByOther := owned && owner != guest.UUID
	return content.Frozen() && !ownedByOther
}

// recordPulls separates the detached disks that 'virsh blockpull' has made independent. No definition shows that any
// more, and a commit would expose the old data wherever the guest has since discarded blocks.
func (k deletion) recordPulls(ctx context.Context, guest *subject) {
	for path, layer := range guest.Layers {
		if !guest.Detached(path) || !layer.Generated() || layer.Parent == "" {
			continue
		}
		content, err := k.describePrivate(ctx, guest, layer)
		if err != nil || content.HeaderErr != nil || content.LinkErr != nil {
			continue // checkStep reports an error
		}

		header := content.Image.Header
		if header.Size > 0 && header.Backing == "" {
			layer.Parent = ""
			guest.Layers[path] = layer
		}
	}
}
