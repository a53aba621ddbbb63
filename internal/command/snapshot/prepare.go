package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// prepare records an operation, creates an overlay above each of the layers in below, which are given by disk target, and
// tags the retired layers. From the first tag on, no host can start the guest from its previous disks.
func (k base) prepare(ctx context.Context, guest *subject, pending *chain.Pending, below map[string]string) error {
	pending.Command = guest.work.Key
	pending.Host = k.Host
	pending.Overlays = map[string]chain.Layer{}
	for target, path := range below {
		pending.Overlays[target] = guest.Layers[path].Overlay(pending.Command)
	}
	guest.Pending = pending

	retired, err := k.holdRetired(ctx, guest)
	if err != nil {
		return err
	}
	if err := k.save(ctx, guest); err != nil {
		return err
	}

	for _, target := range slices.Sorted(maps.Keys(below)) {
		overlay := pending.Overlays[target]
		overlay.ID, err = k.createOverlay(ctx, guest, target, overlay)
		if err != nil {
			return err
		}
		pending.Overlays[target] = overlay
	}
	pending.Ready = true
	if err := k.save(ctx, guest); err != nil {
		return err
	}

	if err := k.retire(ctx, guest, retired); err != nil {
		return k.abort(ctx, guest, err)
	}
	return nil
}

// switchStopped switches the definition on this host to the overlays.
func (k base) switchStopped(ctx context.Context, guest *subject) error {
	change, err := k.pendingChange(ctx, guest)
	if err != nil {
		return k.abort(ctx, guest, err)
	}
	if err := k.edit(ctx, guest, definition.Switch(change).Tentative()); err != nil {
		return k.abort(ctx, guest, err)
	}
	return nil
}

// abort has completeOrUndo undo the pending operation, provided that a step has certainly failed. It returns the failure of that
// step, or the error of saving the record.
func (k base) abort(ctx context.Context, guest *subject, failure error) error {
	if kind.IsOutcomeOpen(ctx, failure) {
		return failure
	}

	guest.Pending.Ready = false
	if err := k.save(ctx, guest); err != nil {
		return err
	}
	return failure
}

// createOverlay creates the volume and the empty image of a planned overlay.
func (k base) createOverlay(ctx context.Context, guest *subject, target string, overlay chain.Layer) (model.VolumeID, error) {
	parent := guest.Layers[overlay.Parent]
	spec, err := k.overlaySpec(ctx, guest, target, parent)
	if err != nil {
		return model.VolumeID{}, err
	}
	disk, err := k.diskOf(ctx, parent)
	if err != nil {
		return model.VolumeID{}, err
	}
	size, err := k.Sizer().ThinSize(ctx, managedlv.VGOf(overlay.Volume), spec.Size, copyplan.EmptySize(spec))
	if err != nil {
		return model.VolumeID{}, err
	}

	tags := slices.Concat(
		storage.Layer{Image: overlay.Image}.Tags(),
		model.ThinTags(spec.Size),
		[]string{model.TagLayer + guest.UUID, model.TagBacking + parent.ID.LV},
	)
	volume, err := k.Engine.CreateComplete(ctx, guest.work, overlay.Volume, size, model.WithDisk(tags, disk)...)
	if err != nil {
		return model.VolumeID{}, err
	}

	if err := k.Images.Create(ctx, overlay.Path, spec); err != nil {
		return model.VolumeID{}, err
	}
	if spec.Encrypted {
		root := k.Resolver.Root
		if err := storage.CopyKeysAs(ctx, root+parent.Path, spec.BackingFormat, root+overlay.Path, storage.Qcow2); err != nil {
			return model.VolumeID{}, err
		}
	}
	if guest.running { // QEMU is about to open the overlay, as in a start
		if err := storage.SetRunMark(ctx, k.Resolver.Root+overlay.Path, volume); err != nil {
			return model.VolumeID{}, err
		}
	}
	return volume.ID, nil
}

// diskOf returns the identity of the disk that a layer is part of.
func (k base) diskOf(ctx context.Context, layer chain.Layer) (model.Disk, error) {
	volume, err := k.Engine.Lookup(ctx, layer.Volume)
	if err != nil {
		return model.Disk{}, err
	}
	return k.Identities().DiskOf(ctx, volume)
}

// overlaySpec describes an overlay with the size, encryption and creation options of its backing image.
func (k base) overlaySpec(ctx context.Context, guest *subject, target string, parent chain.Layer) (qemuimg.ImageSpec, error) {
	content, err := k.readParent(ctx, guest, parent)
	if err != nil {
		return qemuimg.ImageSpec{}, err
	}

	header := content.Image.Header
	spec := qemuimg.ImageSpec{
		Backing:       parent.Path,
		BackingFormat: driverOf(parent),
		Encrypted:     parent.Encryption.Format != "",
		Size:          content.VirtualSize(),
		Options:       header.Options,
		// libvirt continues the bitmaps of a running guest. A revert must not: they would miss the discarded changes.
		ContinueBitmaps: !guest.running && guest.Pending.Op == chain.Create && header.Bitmaps > 0,
	}
	if guest.running && parent.Format == storage.Raw { // the volume may have been extended without the guest
		spec.Size, err = k.Virt.Capacity(ctx, guest.UUID, target)
		if err != nil {
			return qemuimg.ImageSpec{}, err
		}
	}
	return spec.Over(spec.Backing, spec.BackingFormat), nil
}

// readParent reads the volume and the header of the layer below a new overlay.
func (k base) readParent(ctx context.Context, guest *subject, parent chain.Layer) (storage.Volume, error) {
	var volume model.Volume
	var err error
	if guest.Pending.Op == chain.Revert {
		volume, err = k.Engine.Acquire(ctx, guest.work, parent.Volume, model.RoleBacking)
	} else { // a create holds it already, as a retired layer
		volume, err = k.Engine.Lookup(ctx, parent.Volume)
	}
	if err != nil {
		return storage.Volume{}, err
	}

	alone := domain.Disk{Source: domain.Source{Path: parent.Path, Format: driverOf(parent)}, ChainEnd: true}
	images, err := k.Engine.Chain(ctx, alone)
	if err != nil {
		return storage.Volume{}, err
	}
	return storage.Volume{Volume: volume, Image: images[0]}, nil
}
