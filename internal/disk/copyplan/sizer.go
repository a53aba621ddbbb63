package copyplan

import (
	"cmp"
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Sector is the unit of a disk's size in QEMU, in bytes.
const Sector = 512

// MaxSize is the largest image that QEMU supports.
const MaxSize = 1 << 62

const mebibyte = 1 << 20

// Headroom of a qcow2 image for dirty bitmaps, each of which takes 1/524,288 of the virtual size.
const (
	headroom      = 1 << 20
	headroomShare = 4096
)

// RoundUp rounds n up to a multiple of unit.
func RoundUp(n, unit int64) int64 {
	if unit <= 0 {
		return n
	}
	return (n + unit - 1) / unit * unit
}

// KeySpace is the space to allow for the LUKS header of a qcow2 image, in whole clusters: QEMU's largest, unless the image
// has a larger one.
func KeySpace(image storage.Layer) int64 {
	if !image.Encrypted() {
		return 0
	}
	const largestOfQEMU = 2 * mebibyte
	length := min(image.Header.Keys.Length, MaxSize/4) // a damaged header must not overflow a sum
	return max(largestOfQEMU, length) + headroom
}

// EmptySize returns an upper bound for the space that a new image takes.
func EmptySize(spec qemuimg.ImageSpec) int64 {
	cluster := storage.ClusterSize(spec.Options)
	size := 4*cluster + spec.Size/cluster*16/cluster*8 // the header and reference counts, and the L1 table
	if spec.Encrypted {
		size += 3 * mebibyte
	}
	return size
}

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
	Images interface {
		Measure(ctx context.Context, size int64, options ...string) (int64, error)
	}
	Files    *hostfile.FS
	Resolver *domain.Resolver
}

// VolumeSize returns the volume size for a virtual disk size, in whole extents.
func (z Sizer) VolumeSize(ctx context.Context, format string, size, extent int64, options ...string) (int64, error) {
	if format == storage.Qcow2 {
		full, err := z.Images.Measure(ctx, RoundUp(size, Sector), options...)
		if err != nil {
			return 0, err
		}
		size = full + headroom + size/headroomShare
	}
	return RoundUp(size, extent), nil
}

// ThinSize returns the size of a thin volume in a VG for an image that takes used bytes, including the headroom.
func (z Sizer) ThinSize(ctx context.Context, vg string, virtual, used int64) (int64, error) {
	g, err := z.Engine.Space(ctx, vg)
	return g.ThinSize(virtual, used), err
}

// ImageSize returns an upper bound for a qcow2 image that contains data bytes.
func (z Sizer) ImageSize(ctx context.Context, virtual, data int64, options []string) (int64, error) {
	full, err := z.Images.Measure(ctx, virtual, options...)
	return full - max(0, virtual-data), err
}

// LayerData returns an upper bound for the data that a volume adds to a copy with the given size and creation options.
func (z Sizer) LayerData(ctx context.Context, volume, format string, virtual int64, options []string) int64 {
	v, err := z.Engine.Lookup(ctx, volume)
	if err != nil { // not a managed volume
		return virtual
	}
	if format == storage.Qcow2 {
		if data, err := storage.MappedSize(z.Reader(ctx, v), storage.ClusterSize(options)); err == nil {
			return data
		}
	}
	return v.Size
}

// Reader reads a volume, which need not be active.
func (z Sizer) Reader(ctx context.Context, v model.Volume) storage.Reader {
	if len(z.Engine.HoldsOf(v.ID)) > 0 {
		return func(r storage.Range) ([]byte, error) { return storage.Read(ctx, z.Resolver.Root+"/dev/"+v.Name(), r) }
	}
	return z.Engine.Readers(ctx, z.Resolver.Root, v.VG)(v.LV)
}

// ImageEnd returns the end of the qcow2 image on an idle volume in whole MiB, or the volume's size if that is unknown.
func (z Sizer) ImageEnd(ctx context.Context, v model.Volume) int64 {
	u, err := storage.ParseUsage(z.Reader(ctx, v))
	if err != nil {
		return v.Size
	}
	return min(v.Size, RoundUp(u.End, mebibyte))
}

// NoRoom is capacity.NoSpace for a shortage according to Engine.ExtentSize, which may be due to the reserve.
func (z Sizer) NoRoom(ctx context.Context, vg string, need, free int64) error {
	g, err := z.Engine.Space(ctx, vg)
	tolerate.Log(ctx, "read the space of a volume group", err) // only the wording depends on it
	return cmp.Or(g.CheckReserve(need), capacity.NoSpace(vg, need, free))
}
