package imagefile

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// exitLeaks is the exit code of qemu-img check for an image that only wastes space.
const exitLeaks = 3

func damaged(f hostfile.File, why string) error {
	return invalid(f, "is truncated or damaged: %s; copy it again from its origin", why)
}

func reaches(f hostfile.File, end int64) error {
	if end > f.Size {
		return damaged(f, fmt.Sprintf("it has %d bytes, but the image needs at least %d", f.Size, end))
	}
	return nil
}

// Check reads the metadata of an image to find truncation and corruption. QEMU reads zeros beyond the end of a file,
// so a truncated image would be copied and verified without an error.
func (i Image) Check(ctx context.Context, fs *hostfile.FS) error {
	switch i.Format {
	case storage.Raw:
		return nil
	case storage.Qcow2:
		start, err := fs.Read(ctx, i.File, 0, maxHeader)
		if err == nil {
			err = reaches(i.File, sector)
		}
		if err != nil {
			return err
		}
		if h, err := storage.ParseHeader(start, i.Format); err == nil && h.Keys.Length > 0 {
			return checkEncrypted(ctx, fs, i.File, start, h)
		}
	}
	if err := i.query(ctx, fs, "check", io.Discard); err != nil {
		return err
	}
	if i.Format == VMDK && len(i.Data) > 0 {
		return i.checkExtents(ctx, fs)
	}
	return i.checkMap(ctx, fs)
}

func (i Image) query(ctx context.Context, fs *hostfile.FS, subcommand string, stdout io.Writer) error {
	var stderr strings.Builder
	code, err := fs.Run(ctx, i.Files(), append([]string{"qemu-img"}, i.args(subcommand)...), stdout, &stderr)
	if code != 0 && code != exitLeaks {
		return damaged(i.File, firstMessage(stderr.String()))
	}
	return err
}

// checkMap finds an incomplete last cluster, which qemu-img check tolerates.
func (i Image) checkMap(ctx context.Context, fs *hostfile.FS) error {
	var end int64
	err := qemuimg.EachExtent(func(out io.Writer) error { return i.query(ctx, fs, "map", out) }, func(e qemuimg.Extent) error {
		if e.Data && e.Offset != nil {
			end = max(end, *e.Offset+e.Length)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return reaches(i.Files()[len(i.Data)], end)
}

// checkEncrypted follows the cluster tables of a qcow2 image that qemu-img cannot open without its key. The layout
// is that of QEMU's docs/interop/qcow2.rst.
func checkEncrypted(ctx context.Context, fs *hostfile.FS, f hostfile.File, start []byte, h storage.Header) error {
	const maxL1Size = 32 << 20
	const maxTables = 16 << 30 // bytes; those of 128 TiB with the default clusters
	be := binary.BigEndian
	offsetIn := func(b []byte) int64 { return int64(be.Uint64(b) & qcow2.OffsetMask) }
	eachEntry := func(table, length int64, entrySize int, visit func(offset int64) error) error {
		err := reaches(f, table+length)
		for done := int64(0); err == nil && done < length; done += maxHeader {
			var entries []byte
			entries, err = fs.Read(ctx, f, table+done, min(length-done, maxHeader))
			for ; err == nil && len(entries) >= entrySize; entries = entries[entrySize:] {
				if offset := offsetIn(entries); offset != 0 {
					err = visit(offset)
				}
			}
		}
		return err
	}
	cluster := int64(1) << be.Uint32(start[20:])
	entrySize, written := 8, cluster
	if slices.Contains(h.Options, storage.OptionSubclusters) {
		entrySize, written = 16, cluster/32
	}
	l1, l1Size := offsetIn(start[40:]), min(int64(be.Uint32(start[36:]))*8, maxL1Size)
	var tables int64 // bytes
	if err := eachEntry(l1, l1Size, 8, func(int64) error { tables += cluster; return nil }); err != nil {
		return err
	}
	if tables > maxTables {
		return invalid(f, "exceeds the limit of %d GiB of cluster tables; convert it to a larger cluster size", maxTables>>30)
	}
	if tables > f.Size { // entries that repeat one table could keep this check busy for hours
		return damaged(f, "its cluster tables are larger than the file")
	}
	return eachEntry(l1, l1Size, 8, func(l2 int64) error {
		return eachEntry(l2, cluster, entrySize, func(data int64) error { return reaches(f, data+min(written, cmp.Or(h.Size%cluster, cluster))) })
	})
}
