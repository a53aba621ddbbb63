package deps

import (
	"cmp"
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// KeySpace is the space to allow for the LUKS header of a qcow2 image: QEMU's largest, in whole clusters.
func KeySpace(image storage.Layer) int64 {
	if image.Encrypted() {
		return 2*Mebibyte + headroom
	}
	return 0
}

// Image formats that commands create.
const (
	FormatRaw   = storage.Raw
	FormatQcow2 = storage.Qcow2
)

// CheckFormat validates an image format, and sets an empty one to otherwise.
func CheckFormat(format *string, otherwise string) error {
	switch *format {
	case "":
		*format = otherwise
	case FormatRaw, FormatQcow2:
	default:
		return BadRequest("unsupported format %q; specify raw or qcow2", *format)
	}
	return nil
}

// RoundUp rounds n up to a multiple of unit.
func RoundUp(n, unit int64) int64 {
	if unit <= 0 {
		return n
	}
	return (n + unit - 1) / unit * unit
}

// MaxSize is the largest image that QEMU supports.
const MaxSize = 1 << 62

// Headroom of a qcow2 image for dirty bitmaps, each of which takes 1/524,288 of the virtual size.
const (
	headroom      = 1 << 20
	headroomShare = 4096
)

// Sizer computes the space that images and their copies take. It changes nothing.
type Sizer struct {
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		HoldsOf(id model.VolumeID) []model.Hold
		Readers(ctx context.Context, root, vg string) func(lv string) storage.Reader
		Space(ctx context.Context, vg string) (capacity.Group, error)
	}
	Virt interface {
		Written(ctx context.Context, uuid, target string) (int64, error)
	}
	Images   Images
	Files    *hostfile.FS
	Resolver *domain.Resolver
}

// Sizer computes sizes on this host.
func (d Deps) Sizer() Sizer { return Sizer{d.Engine, d.Virt, d.Images, d.Files, d.Resolver} }

// VolumeSize returns the volume size for a virtual disk size, in whole extents.
func (z Sizer) VolumeSize(ctx context.Context, format string, size, extent int64, options ...string) (int64, error) {
	if format == FormatQcow2 {
		full, err := z.Images.Measure(ctx, RoundUp(size, Sector), options...)
		if err != nil {
			return 0, err
		}
		size = full + headroom + size/headroomShare
	}
	return RoundUp(size, extent), nil
}

// Sector is the unit of a disk's size in QEMU, in bytes.
const Sector = 512

// FileVolumeSize returns the size of the volume for a source file, which unlike the file cannot grow on demand.
func (z Sizer) FileVolumeSize(ctx context.Context, content storage.Volume, format string, extent int64) (int64, error) {
	header := content.Image.Header
	if format == FormatRaw {
		return RoundUp(content.VirtualSize()+header.Keys.Length, extent), nil
	}
	size, err := z.VolumeSize(ctx, FormatQcow2, content.VirtualSize(), 0, header.Options...)
	if size += KeySpace(content.Image); header.Snapshots > 0 {
		size += content.Size // the snapshots keep their clusters when the guest overwrites them
	}
	return RoundUp(max(size, content.Size), extent), err
}

// ThinSize returns the size of a thin volume in a VG for an image that takes used bytes, including the headroom.
func (z Sizer) ThinSize(ctx context.Context, vg string, virtual, used int64) (int64, error) {
	g, err := z.Engine.Space(ctx, vg)
	return g.ThinSize(virtual, used), err
}

// NoRoom is NoSpace for a shortage according to Engine.ExtentSize, which may be due to the reserve.
func (z Sizer) NoRoom(ctx context.Context, vg string, need, free int64) error {
	g, err := z.Engine.Space(ctx, vg)
	tolerate.Log(ctx, "read the space of a volume group", err) // only the wording depends on it
	return cmp.Or(g.CheckReserve(need), NoSpace(vg, need, free))
}
