package copies

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Destinations names, prepares, extends and trims the volumes that commands write.
type Destinations struct {
	Files  *hostfile.FS
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		Inventory(ctx context.Context, vg string) ([]model.Volume, error)
		ManagedVolumes(ctx context.Context) ([]model.Volume, error)
		Space(ctx context.Context, vg string) (capacity.Group, error)
		Resize(ctx context.Context, w activation.Owner, v model.Volume, size int64) error
	}
	Images interface {
		Create(ctx context.Context, path string, spec qemuimg.ImageSpec) error
	}
	Zeroer interface {
		ZeroRange(ctx context.Context, v model.Volume, from int64) error
	}
	Sizer    copyplan.Sizer
	Resolver *domain.Resolver
	// Holds reports whether a command holds a volume.
	Holds func(activation.Owner, model.Volume) bool
	// ZeroFirst reports whether the space that is freed in a VG must be zeroed first.
	ZeroFirst func(ctx context.Context, vg string) bool
}

// CreateTarget creates the empty image that QEMU will copy a running disk into, with the disk's encryption and
// creation options. With shallow it also gets the disk's backing image. A raw target must exist already.
func (d Destinations) CreateTarget(ctx context.Context, src storage.Volume, path, format string, shallow bool) error {
	header := storage.LUKS
	if format == storage.Qcow2 {
		header = storage.Qcow2
		spec := qemuimg.ImageSpec{Size: src.VirtualSize(), Encrypted: src.Image.Encrypted(), Options: src.Image.Header.Options}
		if shallow && len(src.Backing) > 0 {
			below := src.Backing[0]
			spec.Backing = cmp.Or(below.Path, src.Image.Header.Backing)
			spec.BackingFormat = below.Format
			if below.Format == storage.Raw && below.Encrypted() {
				spec.BackingFormat = storage.LUKS
			}
		}
		if err := d.Images.Create(ctx, path, spec); err != nil {
			return err
		}
	}
	if !src.Image.Encrypted() {
		return nil
	}
	if strings.HasPrefix(path, "/dev/") {
		path = d.Resolver.Root + path
	}
	if err := storage.CopyKeys(ctx, d.Resolver.Root+src.Image.Path, path, header); err != nil {
		return api.Errorf(api.KindInternal, "cannot copy the encryption header of %s: %v", src.Name(), err)
	}
	return nil
}

// MakeRoom extends a volume to at least size bytes, and may take the reserve of its VG. The command, or a guest on
// this host, must hold the volume exclusively.
func (d Destinations) MakeRoom(ctx context.Context, w activation.Owner, v model.Volume, size int64) (model.Volume, error) {
	now, err := d.Engine.Lookup(ctx, v.Name())
	if err != nil {
		return v, err
	}
	if err := managedlv.Unreplaced(now, v.ID); err != nil || now.Size >= size {
		return now, err
	}
	size = copyplan.RoundUp(size, now.VGExtentSize)
	if size-now.Size > now.VGFree {
		return now, capacity.NoSpace(now.VG, size-now.Size, now.VGFree)
	}
	if err := d.Engine.Resize(ctx, w, now, size); err != nil {
		return now, err
	}
	now.Size = size
	return now, nil
}

// Trim reduces a qcow2 volume to its image plus the headroom. Only the command may hold it. wipe zeroes what is freed.
func (d Destinations) Trim(ctx context.Context, w activation.Owner, v model.Volume, virtual int64, wipe bool) error {
	g, err := d.Engine.Space(ctx, v.VG)
	if err != nil {
		return err
	}
	g.Free += v.Size
	size := g.ThinSize(virtual, d.Sizer.ImageEnd(ctx, v))
	if size >= v.Size {
		return nil
	}
	if wipe {
		if err := d.Zeroer.ZeroRange(ctx, v, size); err != nil {
			return err
		}
	}
	return d.Engine.Resize(ctx, w, v, size)
}

// TrimCopy trims a finished copy if it is to get the tags of a thin volume. A copy that stays larger is still valid, so
// it returns only the errors that require a retry.
func (d Destinations) TrimCopy(ctx context.Context, w activation.Owner, v model.Volume, tags []string) error {
	if !copyplan.IsThin(tags) || w.Guest != "" || !d.Holds(w, v) {
		return nil
	}
	wipe := !v.HasTag(model.TagCommand+w.Key) && d.ZeroFirst(ctx, v.VG)
	err := d.Trim(ctx, w, v, model.Volume{Tags: tags}.TaggedSize(), wipe)
	if err != nil && !kind.IsOutcomeOpen(ctx, err) {
		api.Warn(ctx, api.WarnOther, "", "%s is larger than its data requires (%v); run %s",
			v.Name(), err, api.Advise("virtlvm volume compact %s", v.Name()))
		return nil
	}
	return err
}

// CreateFileTarget is CreateTarget for the temporary file of t.
func (d Destinations) CreateFileTarget(
	ctx context.Context, src storage.Volume, t hostfile.Target, key, format string, shallow bool,
) error {
	header, err := qemuimg.Scratch(func(path string) error { return d.CreateTarget(ctx, src, path, format, shallow) })
	if err != nil {
		return err
	}
	var size int64
	if format == storage.Raw {
		size = src.VirtualSize() + src.Image.Header.Keys.Length
	}
	return d.Files.Create(ctx, t, key, size, header)
}
