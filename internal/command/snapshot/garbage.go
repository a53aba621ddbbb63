package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// collect disposes of the garbage and saves the tree. released are notes about the volumes that were kept on purpose. A volume
// that cannot be removed stays listed for the next command, and has a message in remaining.
func (k base) collect(ctx context.Context, guest *subject) (released []string, remaining []api.Text, err error) {
	var kept []chain.Layer
	for _, layer := range guest.Garbage {
		note, err := k.dispose(ctx, guest, layer)
		if kind.IsTransient(ctx, err) {
			return nil, nil, err
		}
		if note != "" {
			released = append(released, note)
		}
		if err != nil {
			kept = append(kept, layer)
			remaining = append(remaining, api.Textf("the unused layer %s remains: %v; once that is resolved, remove it with %s",
				layer.Volume, err, api.Advise("virtlvm snapshot repair %s", guest.Guest)))
		}
	}

	guest.Garbage = kept
	return released, remaining, k.save(ctx, guest)
}

// tidyUp collects the garbage at the end of a command, and warns about what remains.
func (k base) tidyUp(ctx context.Context, guest *subject) (notes []string, err error) {
	released, remaining, err := k.collect(ctx, guest)
	for _, text := range remaining {
		api.Warn(ctx, api.WarnLeftover, "", "%s", text)
	}
	return released, err
}

// dispose removes an overlay that a snapshot command has created, and returns any other volume to the administrator.
func (k base) dispose(ctx context.Context, guest *subject, layer chain.Layer) (note string, err error) {
	volume, found, err := k.volumeOf(ctx, layer)
	if err != nil || !found {
		return "", err
	}
	if err := k.checkUnreferenced(ctx, guest, layer, volume); err != nil {
		return "", err
	}

	isLowestLayer := layer.Parent == "" || guest.Layers[layer.Parent].Foreign
	_, createdByCommand := volume.HasTagOf(model.TagCommand)
	isSnapshotOverlay := createdByCommand && layer.Generated()

	switch {
	case !volume.Retired():
		note = fmt.Sprintf("%s is kept, because it may have been written since its snapshot", layer.Volume)
		return k.keep(ctx, guest, volume, guest.unattachedTags(), guest.layerTags(), note)
	case isLowestLayer:
		return k.releaseDisk(ctx, guest, layer, volume)
	case !isSnapshotOverlay:
		// Its backing image changes or disappears, so it is no longer a valid image.
		obsolete := append(managedlv.ContentTags(volume), guest.layerTags()...)
		note = fmt.Sprintf("%s was not created by virtlvm, so it is kept although it is no longer needed", layer.Volume)
		return k.keep(ctx, guest, volume, guest.leftoverTags(), obsolete, note)
	}

	// A layer that reclaim has taken back lost its owner's tag with the last snapshot, and dropLayer requires it.
	if _, owned := volume.OwningGuest(); !owned {
		if err := k.Engine.Retag(ctx, guest.work, volume, []string{model.TagLayer + guest.UUID}, nil); err != nil {
			return "", err
		}
	}
	return "", k.dropLayer(ctx, guest.work, volume)
}

// keep changes the tags of a layer that is not removed. It returns the note only if that succeeds, because the volume is
// otherwise still garbage.
func (k base) keep(ctx context.Context, guest *subject, volume model.Volume, add, remove []string, note string) (string, error) {
	if err := k.Engine.Retag(ctx, guest.work, volume, add, remove); err != nil {
		return "", err
	}
	return note, nil
}

// layerTags returns the tags that a volume loses when it stops being a layer of the guest's snapshots.
func (s *subject) layerTags() []string {
	return append(model.FrozenTags(), model.TagLayer+s.UUID, model.TagModified)
}

// unattachedTags returns the tags of a usable volume that belongs to the guest, but is not one of its disks.
func (s *subject) unattachedTags() []string {
	return []string{model.TagGuest + s.UUID}
}

// leftoverTags returns the tags of an outdated volume of the guest.
func (s *subject) leftoverTags() []string {
	return []string{model.TagSuperseded, model.TagLeftover + s.UUID}
}

// releaseDisk makes the lowest layer of a disk an ordinary volume. It is outdated if one of its overlays outlives it, as
// after 'virsh blockpull'.
func (k base) releaseDisk(ctx context.Context, guest *subject, layer chain.Layer, volume model.Volume) (note string, err error) {
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return "", err
	}
	newer := guest.newerVolume(all, layer, volume)

	var tags []string
	switch {
	case newer != "":
		note = fmt.Sprintf("%s is kept, but its newer data is in %s", layer.Volume, newer)
		tags = guest.leftoverTags()
	case volume.HasTag(model.TagModified) && volume.Frozen(): // it was the guest's disk again, until virsh added an overlay
		note = fmt.Sprintf("%s is kept, but is outdated", layer.Volume)
		tags = guest.leftoverTags()
	default:
		note = fmt.Sprintf("%s is kept as an unattached volume", layer.Volume)
		tags = guest.unattachedTags()
	}
	return k.keep(ctx, guest, volume, tags, guest.layerTags(), note)
}

// newerVolume returns the name of the first of all volumes that continues the disk of a lowest layer, or "".
func (s *subject) newerVolume(all []model.Volume, lowest chain.Layer, volume model.Volume) string {
	disks := model.DisksOf(all)
	isNewer := func(other model.Volume) bool {
		if other.ID == volume.ID || s.isGarbage(other.Name()) {
			return false
		}
		if !slices.ContainsFunc(other.Tags, model.IsDiskTag) { // an overlay of a release before 0.4.0
			return lowest.Generates(other.Name())
		}
		return disks.Of(other).ID == disks.Of(volume).ID && !other.HasTag(model.TagSuperseded)
	}

	if i := slices.IndexFunc(all, isNewer); i >= 0 {
		return all[i].Name()
	}
	return ""
}

func (s *subject) isGarbage(volume string) bool {
	return slices.ContainsFunc(s.Garbage, func(layer chain.Layer) bool { return layer.Volume == volume })
}

// checkUnreferenced verifies that no definition on a live host names a layer. The guest's own definitions may have missed
// a change that virsh made, so it updates them first if necessary.
func (k base) checkUnreferenced(ctx context.Context, guest *subject, layer chain.Layer, volume model.Volume) error {
	content := k.describeLayer(ctx, guest, volume, layer.Format)
	if content.Unreferenced() != nil && content.Incomplete == nil {
		if err := k.redefineAll(ctx, guest); err != nil {
			return err
		}
		content = k.describeLayer(ctx, guest, volume, layer.Format)
	}

	if err := content.Unreferenced(); err != nil {
		return refuse.InUse("%v", err) // an unreachable host must not delay the command
	}
	return nil
}

// describeLayer describes a layer that is to be merged or removed. While a host is silent, a command that has locked the record of
// a registered guest also locks all its volumes.
func (k base) describeLayer(ctx context.Context, guest *subject, volume model.Volume, format string) storage.Volume {
	judge := deps.SilenceOf(k.Deps)
	if guest.record == nil {
		return k.Engine.Describe(judge.Planning(ctx), volume, format)
	}
	return k.Engine.Describe(judge.Locking(ctx, guest.work), volume, format)
}

// dropLayer removes a snapshot layer that nothing depends on, subject to zero_on_delete. The command keeps its
// other holds.
func (k base) dropLayer(ctx context.Context, work activation.Owner, volume model.Volume) error {
	if k.ZeroFirst(ctx, volume.VG) {
		if err := k.zeroLayer(ctx, work, volume); err != nil {
			return err
		}
	}
	return k.Engine.RemoveOwned(ctx, work, volume)
}

// zeroLayer erases a volume, provided that it is still tagged as a guest's, and that only the command holds it.
func (k base) zeroLayer(ctx context.Context, work activation.Owner, volume model.Volume) error {
	held, err := managedlv.AcquirePlanned(ctx, k.Engine, work, volume.Name(), volume.ID, model.RoleMirror)
	if err != nil {
		return err
	}

	_, owned := held.OwningGuest()
	if !owned || len(k.Engine.HoldsOf(volume.ID)) > 1 {
		return refuse.InUse("%s is in use and was not erased", volume.Name())
	}
	return k.Zeroer().ZeroRange(ctx, held, 0)
}
