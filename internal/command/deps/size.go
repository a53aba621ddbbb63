package deps

import (
	"context"

	"virtlvm/internal/disk/storage"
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

// VolumeSize returns the volume size for a virtual disk size, in whole extents.
func (d Deps) VolumeSize(ctx context.Context, format string, size, extent int64, options ...string) (int64, error) {
	if format == FormatQcow2 {
		full, err := d.Images.Measure(ctx, RoundUp(size, Sector), options...)
		if err != nil {
			return 0, err
		}
		size = full + headroom + size/headroomShare
	}
	return RoundUp(size, extent), nil
}

// Sector is the unit of a disk's size in QEMU, in bytes.
const Sector = 512
