package snapshot

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// prepare records an operation, creates an overlay above each of the given layers, and tags the retired layers. From
// the first tag on, no host can start the guest from its previous disks.
func (k base) prepare(ctx context.Context, s *subject, p *chain.Pending, below map[string]string) (err error) {
	p.Command, p.Host, p.Overlays = s.work.Key, k.Host, map[string]chain.Layer{}
	for target, path := range below {
		p.Overlays[target] = s.Layers[path].Overlay(p.Command)
	}
	s.Pending = p
	old, err := k.holdRetired(ctx, s)
	if err != nil {
		return err
	}
	if err := k.save(ctx, s); err != nil {
		return err
	}
	for _, target := range slices.Sorted(maps.Keys(below)) {
		l := p.Overlays[target]
		if l.ID, err = k.createOverlay(ctx, s, target, l); err != nil {
			return err
		}
		p.Overlays[target] = l
	}
	p.Ready = true
	if err := k.save(ctx, s); err != nil {
		return err
	}
	return k.abortOn(ctx, s, k.retire(ctx, s, old))
}

// switchStopped switches the definition on this host.
func (k base) switchStopped(ctx context.Context, s *subject) error {
	change, err := k.pendingChange(ctx, s)
	if err == nil {
		err = k.Updater().Here(ctx, change)
	}
	return k.abortOn(ctx, s, err)
}

// abortOn has settle undo the operation if a step has certainly failed. It returns that error.
func (k base) abortOn(ctx context.Context, s *subject, err error) error {
	if err == nil || deps.OutcomeUnknown(ctx, err) {
		return err
	}
	s.Pending.Ready = false
	return cmp.Or(k.save(ctx, s), err)
}

func (k base) createOverlay(ctx context.Context, s *subject, target string, l chain.Layer) (id model.VolumeID, err error) {
	parent := s.Layers[l.Parent]
	spec, err := k.overlaySpec(ctx, s, target, parent)
	if err != nil {
		return id, err
	}
	disk, err := k.diskOf(ctx, parent)
	if err != nil {
		return id, err
	}
	size, err := k.Sizer().ThinSize(ctx, deps.VGOf(l.Volume), spec.Size, deps.EmptySize(spec))
	if err != nil {
		return id, err
	}
	tags := slices.Concat(storage.Layer{Image: l.Image}.Tags(), model.ThinTags(spec.Size), []string{model.TagLayer + s.UUID, model.TagBacking + parent.ID.LV})
	v, err := k.Engine.CreateComplete(ctx, s.work, l.Volume, size, model.WithDisk(tags, disk)...)
	if err == nil {
		err = k.Images.Create(ctx, l.Path, spec)
	}
	if err == nil && spec.Encrypted {
		err = storage.CopyKeysAs(ctx, k.Resolver.Root+parent.Path, spec.BackingFormat, k.Resolver.Root+l.Path, storage.Qcow2)
	}
	return v.ID, err
}

// diskOf returns the identity of the disk that a layer is part of.
func (k base) diskOf(ctx context.Context, l chain.Layer) (model.Disk, error) {
	v, err := k.Engine.Lookup(ctx, l.Volume)
	if err != nil {
		return model.Disk{}, err
	}
	return deps.DiskOf(ctx, k.Deps, v)
}

// overlaySpec describes an overlay with the size, encryption and creation options of its backing image.
func (k base) overlaySpec(ctx context.Context, s *subject, target string, parent chain.Layer) (spec qemuimg.ImageSpec, err error) {
	var content storage.Volume
	if s.Pending.Op == chain.Revert {
		content.Volume, err = k.Engine.Acquire(ctx, s.work, parent.Volume, model.RoleBacking)
	} else {
		content.Volume, err = k.Engine.Lookup(ctx, parent.Volume)
	}
	if err != nil {
		return spec, err
	}
	spec = qemuimg.ImageSpec{Backing: parent.Path, BackingFormat: parent.Format, Encrypted: parent.Encryption.Format != ""}
	if spec.Encrypted && parent.Format == deps.FormatRaw {
		spec.BackingFormat = storage.LUKS
	}
	images, err := k.Engine.Chain(ctx, domain.Disk{Source: domain.Source{Path: parent.Path, Format: spec.BackingFormat}, ChainEnd: true})
	if err != nil {
		return spec, err
	}
	content.Image = images[0]
	spec.Size, spec.Options = content.VirtualSize(), content.Image.Header.Options
	// libvirt continues the bitmaps of a running guest. A revert must not: they would miss the discarded changes.
	spec.ContinueBitmaps = !s.running && s.Pending.Op == chain.Create && content.Image.Header.Bitmaps > 0
	if s.running && parent.Format == deps.FormatRaw { // the volume may have been extended without the guest
		spec.Size, err = k.Virt.Capacity(ctx, s.UUID, target)
	}
	return spec.Over(spec.Backing, spec.BackingFormat), err
}
