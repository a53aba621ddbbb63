package copyplan

import (
	"context"

	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Size returns the bytes that the copy needs on a volume of a VG. Only a thin copy depends on the VG, and is in whole extents.
//
// Nothing extends a volume while qemu-img writes it, and a block job can outrun the extension monitor. A thin copy is
// therefore created with room for all that the source may contain, and trimmed afterwards.
func (c Copy) Size(ctx context.Context, z Sizer, vg string) (int64, error) {
	switch {
	case c.want.ReadOnly:
		return c.src.Size, nil
	case !c.want.Thin:
		return c.thickSize(ctx, z)
	}
	used, err := c.End(ctx, z)
	if err != nil {
		return 0, err
	}
	return z.ThinSize(ctx, vg, c.Virtual, used)
}

// thickSize returns the room for a disk that the guest writes completely. Unlike a file, the volume cannot grow on demand.
func (c Copy) thickSize(ctx context.Context, z Sizer) (int64, error) {
	image := c.src.Image
	if c.keepsLayout() && !c.src.isFile() {
		return c.src.Size, nil
	}
	size, err := c.diskSize(ctx, z)
	if err != nil {
		return 0, err
	}
	if c.Format == storage.Raw {
		size += image.Header.Keys.Length
	} else {
		size += KeySpace(image)
	}
	if c.Format == storage.Raw || !c.keepsLayout() {
		return size, nil
	}

	if image.Header.Snapshots > 0 {
		size += c.src.Size // the snapshots keep their clusters when the guest overwrites them
	}
	return max(size, c.src.Size), nil
}

func (c Copy) diskSize(ctx context.Context, z Sizer) (int64, error) {
	if c.want.Bare && c.Format == storage.Qcow2 {
		return z.Images.Measure(ctx, c.Virtual, c.Options...)
	}
	return z.VolumeSize(ctx, c.Format, c.Virtual, c.want.Unit, c.Options...)
}

// End returns an upper bound for the end of the qcow2 image of a thin copy. For a Verbatim copy, it is the number of bytes to copy.
func (c Copy) End(ctx context.Context, z Sizer) (int64, error) {
	switch c.Method {
	case Overlay:
		return EmptySize(qemuimg.ImageSpec{Size: c.Virtual}), nil
	case UsedClusters:
		return z.ImageEnd(ctx, c.src.Volume.Volume), nil
	case Bytes:
		return c.src.Size, c.confirmSize(ctx, z)
	}
	if c.src.Measure != nil {
		return c.src.Measure(ctx)
	}

	data, err := c.topData(ctx, z)
	if err != nil {
		return 0, err
	}
	if c.want.Flatten {
		for _, l := range c.src.Backing {
			data += z.LayerData(ctx, l.Volume, l.Format, c.Virtual, c.Options)
		}
	}
	size, err := z.ImageSize(ctx, c.Virtual, data, c.Options)
	return size + KeySpace(c.src.Image), err
}

// confirmSize fails if an untrusted header states a disk size that no qcow2 image can have.
func (c Copy) confirmSize(ctx context.Context, z Sizer) error {
	if !c.src.Untrusted {
		return nil
	}
	_, err := c.diskSize(ctx, z)
	return err
}

// topData returns an upper bound for the data in the source, without that of its backing chain.
func (c Copy) topData(ctx context.Context, z Sizer) (int64, error) {
	followsQEMU := c.Method == Mirror && !c.want.Sparse
	data, err := c.storedData(ctx, z, followsQEMU)
	if err != nil || !followsQEMU {
		return data, err
	}
	written, err := z.Virt.Written(ctx, c.src.UUID, c.src.Target) // the tables on the storage lack what is not flushed
	return max(data, written), err
}

// storedData reads the tables of the source. Unlike qemu-img, a block job also copies preallocated clusters.
func (c Copy) storedData(ctx context.Context, z Sizer, withPreallocated bool) (int64, error) {
	src := c.src
	cluster := storage.ClusterSize(c.Options)
	switch {
	case !src.isFile():
		return z.LayerData(ctx, src.Image.Volume, src.Image.Format, c.Virtual, c.Options), nil
	case withPreallocated && src.Image.Format == storage.Qcow2:
		read := func(r storage.Range) ([]byte, error) { return z.Files.Read(ctx, src.File, r.Offset, r.Length) }
		return storage.MappedSize(read, cluster)
	case src.Image.Encrypted():
		return src.Size, nil
	}
	return imagefile.Image{File: src.File, Format: src.Image.Format}.DataSize(ctx, z.Files, cluster)
}
