package imagefile

import (
	"context"
	"io"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// ReadOver copies the start of a small raw or qcow2 disk into content. It leaves alone what the image takes from its backing file.
func (i Image) ReadOver(ctx context.Context, fs *hostfile.FS, content []byte) error {
	size := int64(len(content))
	if i.Format == storage.Raw {
		data, err := fs.Read(ctx, i.File, 0, size)
		copy(content, data)
		return err
	}

	return qemuimg.EachExtent(func(out io.Writer) error { return i.query(ctx, fs, "map", out) }, func(e qemuimg.Extent) error {
		if e.Start >= size || !e.Present {
			return nil
		}
		part := content[e.Start:min(e.Start+e.Length, size)]
		clear(part)
		if !e.Data {
			return nil
		}
		if e.Offset == nil {
			return invalid(i.File, "is compressed; rewrite it with 'qemu-img convert'")
		}
		data, err := fs.Read(ctx, i.Files()[len(i.Data)], *e.Offset, int64(len(part)))
		copy(part, data)
		return err
	})
}
