package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// observe updates the tree with what virsh has changed since the last command.
func (k base) observe(ctx context.Context, guest *subject) error {
	if guest.Pending != nil {
		return nil
	}

	if err := k.observeChains(ctx, guest); err != nil {
		return err
	}
	if !guest.hasCurrentDefinition() {
		if err := k.recordPivots(ctx, guest); err != nil {
			return err
		}
	}
	return k.recordCommits(ctx, guest)
}

// observeChains records the chains that the guest actually has. Disks that are in no snapshot stay out of the tree. If the
// definition is outdated, it sets guest.outdated and leaves the tree as it is.
func (k base) observeChains(ctx context.Context, guest *subject) error {
	if guest.dom == nil {
		return nil
	}

	chains := map[string][]chain.Layer{}
	for _, disk := range writable(guest.dom) {
		volume, managed, err := k.GuestDisks().VolumeOf(ctx, guest.dom, disk)
		if inventory.IsGone(err) {
			guest.outdated = disk.Source.String()
			return nil
		}
		if err != nil {
			return err
		}
		if !managed {
			continue
		}
		if !guest.running && volume.Retired() {
			guest.outdated = disk.Source.String()
			return nil
		}

		layers, err := k.layersOf(ctx, disk)
		if err != nil {
			top := managedlv.Device(volume.Name())
			if _, known := guest.Layers[top]; !known {
				return err
			}
			// The recorded chain stands in for an unreadable one, so that a revert can replace a damaged layer.
			layers = guest.Chain(top)
		}
		if slices.ContainsFunc(layers, guest.owns) {
			chains[disk.Target] = layers
		}
	}

	clear(guest.Active)
	for _, target := range slices.Sorted(maps.Keys(chains)) {
		guest.Observe(target, chains[target])
	}
	return nil
}

// owns reports whether a layer is one of the guest's own in the tree, and still on the same volume.
func (s *subject) owns(layer chain.Layer) bool {
	known, ok := s.Layers[layer.Path]
	return ok && !known.Foreign && known.ID == layer.ID
}

// layersOf reads the chain of a disk, top first.
func (k base) layersOf(ctx context.Context, disk domain.Disk) ([]chain.Layer, error) {
	images, err := k.Engine.Chain(ctx, disk)
	if err != nil {
		return nil, refuse.BadRequest("disk %s: %v; check the image and its declared format", disk.Target, err)
	}

	var layers []chain.Layer
	for _, image := range images {
		layer, err := k.layerOf(ctx, image)
		if err != nil {
			return nil, err
		}
		layers = append(layers, layer)
	}
	return layers, nil
}

// layerOf describes an image as a layer, which names a volume only if that is managed.
func (k base) layerOf(ctx context.Context, image storage.Layer) (chain.Layer, error) {
	layer := chain.Layer{Image: image.Image}
	if image.Volume == "" {
		return layer, nil
	}

	volume, err := k.Engine.Lookup(ctx, image.Volume)
	if api.KindOf(err) == api.KindOutOfScope {
		return layer, nil
	}
	if err != nil {
		return chain.Layer{}, err
	}

	layer.Path = managedlv.Device(volume.Name())
	layer.Volume = volume.Name()
	layer.ID = volume.ID
	return layer, nil
}

// volumeOf returns the volume that has the name of a layer. found is false if the layer's own volume was removed or
// replaced, and after an error.
func (k base) volumeOf(ctx context.Context, layer chain.Layer) (volume model.Volume, found bool, err error) {
	volume, err = k.Engine.Lookup(ctx, layer.Volume)
	if inventory.IsGone(err) {
		return volume, false, nil
	}
	if err != nil {
		return volume, false, err
	}
	return volume, volume.ID == layer.ID, nil
}
