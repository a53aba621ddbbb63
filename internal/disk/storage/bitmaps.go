package storage

import (
	"encoding/binary"
	"strings"
)

// BitmapPrefix starts the names of the dirty bitmaps of virtlvm's backups.
const BitmapPrefix = "virtlvm-"

// Bitmap is a dirty bitmap that is stored in a qcow2 image.
type Bitmap struct {
	Name  string
	InUse bool // by a running QEMU, or by one that crashed
}

// Own reports whether the bitmap belongs to virtlvm's backups. Without it, the next backup is a full one.
func (b Bitmap) Own() bool { return strings.HasPrefix(b.Name, BitmapPrefix) }

// ReadBitmaps lists the bitmaps of an image. The list is shorter than Header.Bitmaps if it cannot be read.
func ReadBitmaps(read Reader, h Header) (all []Bitmap) {
	const fixed, maxDirectory, maxBitmaps = 24, 64 << 20, 65535 // QEMU's limits
	if h.Bitmaps == 0 || h.BitmapDirectory.Length > maxDirectory {
		return nil
	}
	b, _ := read(h.BitmapDirectory) //nolint:errcheck // the list is then incomplete
	for len(b) >= fixed && len(all) < maxBitmaps {
		start := fixed + int(binary.BigEndian.Uint32(b[20:]))
		end := start + int(binary.BigEndian.Uint16(b[18:]))
		if end > len(b) {
			break
		}
		all = append(all, Bitmap{Name: string(b[start:end]), InUse: b[15]&1 != 0})
		b = b[min(len(b), (end+7)&^7):]
	}
	return all
}
