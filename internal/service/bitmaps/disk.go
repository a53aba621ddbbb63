package bitmaps

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// clearDisk clears the top image of a disk. QEMU reverts and resizes no other.
func (r *Remover) clearDisk(ctx context.Context, guest *domain.Domain, disk domain.Disk, o occasion) error {
	if !disk.Drive() || disk.Role != model.RoleWritable || disk.Source.Format != storage.Qcow2 {
		return nil
	}
	image := (&storage.Scanner{Resolver: r.Resolver}).Image(disk.Source)
	if image.Path == "" || image.Sliced { // no backup has read it
		return nil
	}
	if holds := r.holdsOf(disk); len(holds) > 0 {
		return r.clearVolume(ctx, image, holds, o)
	}
	return r.clearFile(ctx, guest, disk, image, o)
}

// holdsOf returns this host's holds on the top image of a disk, without running LVM.
func (r *Remover) holdsOf(disk domain.Disk) []model.Hold {
	ref, isLV, err := r.Resolver.Resolve(disk.Source)
	if err != nil || !isLV {
		return nil
	}
	return r.Holds.Where(func(h model.Hold) bool { return h.Name == ref.VG+"/"+ref.LV || h.Volume.DMUUID() == ref.DMUUID })
}

// clearVolume leaves a volume the bitmaps that obstruct nothing.
func (r *Remover) clearVolume(ctx context.Context, image api.Image, holds []model.Hold, o occasion) error {
	own := slices.IndexFunc(holds, func(h model.Hold) bool {
		return h.Owner == o.owner && h.Phase == model.PhaseHeld && h.Role == model.RoleWritable
	})
	if own < 0 {
		return nil
	}
	header, bitmaps, err := r.read(ctx, image, o)
	if err != nil {
		return err
	}
	if header.Snapshots == 0 && !o.unobserved {
		// After a crash, opening an image with lazy refcounts repairs all of them, which can outlast the hook.
		opensQuickly := !slices.Contains(header.Options, "lazy_refcounts=on")
		bitmaps = slices.DeleteFunc(bitmaps, func(b storage.Bitmap) bool { return !b.InUse || !opensQuickly })
	}
	if len(bitmaps) == 0 {
		return nil
	}

	now, err := r.Observer.Observe(ctx)
	if err != nil || !now.OfHold(holds[own]).Is(model.ModeEX) {
		return err
	}
	return r.remove(ctx, diskbackup.Layer{Image: image}, bitmaps)
}

// clearFile removes all bitmaps of backups from an image that is not a managed volume. An earlier release has added them, or libvirt
// has carried them over from a volume. A start waits for its turn, because QEMU would fail to lock the image meanwhile.
func (r *Remover) clearFile(ctx context.Context, guest *domain.Domain, disk domain.Disk, image api.Image, o occasion) error {
	stored, _ := r.turns.LoadOrStore(image.Path, make(chan struct{}, 1))
	turn, _ := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	_, bitmaps, err := r.read(ctx, image, o)
	if err != nil || len(bitmaps) == 0 {
		return err
	}
	p := r.Ports()
	if _, managed, err := p.Disks.VolumeOf(ctx, guest, disk); err != nil || managed { // somebody has activated it without virtlvm
		return err
	}
	file, err := p.Files.Stat(ctx, image.Path)
	if err != nil {
		return err
	}
	return r.remove(ctx, diskbackup.Layer{Image: image, File: &file}, bitmaps)
}

// read returns the header of an image and the bitmaps of backups in it. It returns none if the image may be open elsewhere.
func (r *Remover) read(ctx context.Context, image api.Image, o occasion) (storage.Header, []storage.Bitmap, error) {
	path := r.Resolver.Root + image.Path
	header, err := storage.ReadHeader(ctx, path, storage.Qcow2)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, storage.ErrFormat) {
		return header, nil, nil
	}
	if err != nil || header.External { // QEMU would open the data file that the header names
		return header, nil, err
	}

	all := storage.ReadBitmaps(func(at storage.Range) ([]byte, error) { return storage.Read(ctx, path, at) }, header)
	if len(all) < header.Bitmaps {
		return header, nil, errors.New("their list is unreadable; check the image with 'qemu-img check'")
	}
	if !o.beforeWrite && slices.ContainsFunc(all, func(b storage.Bitmap) bool { return b.InUse }) {
		return header, nil, nil
	}
	return header, slices.DeleteFunc(all, func(b storage.Bitmap) bool { return !b.Own() }), nil
}

func (r *Remover) remove(ctx context.Context, top diskbackup.Layer, bitmaps []storage.Bitmap) error {
	var names []string
	for _, b := range bitmaps {
		names = append(names, b.Name)
	}
	p := r.Ports()
	if err := diskbackup.RemoveBitmaps(ctx, p.Files, p.Secrets, top, names); err != nil {
		return err
	}
	p.Log.Info("removed dirty bitmaps that would obstruct libvirt", "image", top.Path, "bitmaps", names)
	return nil
}
