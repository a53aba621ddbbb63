package qcow2

import "encoding/binary"

// TableFilter removes garbage from the tables of a damaged image. QEMU would fail the reads of such an entry or return zeros, and so
// hide the intact data of the backing images. It is safe for concurrent use.
type TableFilter struct {
	fileSize, cluster int64
	l1                Extent
	l2                map[int64]bool // the offsets of the tables
}

// TableFilter locates the tables of an image whose file has a size.
func (im *Image) TableFilter(fileSize int64) TableFilter {
	f := TableFilter{fileSize: fileSize, cluster: im.cluster, l1: Extent{im.l1Offset, int64(len(im.l1))}, l2: map[int64]bool{}}
	for virtual := int64(0); virtual < im.size; virtual += im.span() {
		if offset := im.tableAt(virtual); offset != 0 {
			f.l2[offset] = true
		}
	}
	return f
}

// Apply clears the impossible entries in a part of the file.
func (f TableFilter) Apply(offset int64, data []byte) {
	for at := count(offset, entrySize) * entrySize; at+entrySize <= offset+int64(len(data)); at += entrySize {
		entry := data[at-offset:][:entrySize]
		if f.isGarbage(at, entry) {
			clear(entry)
		}
	}
}

func (f TableFilter) isGarbage(at int64, raw []byte) bool {
	entry := int63(raw)
	switch {
	case at >= f.l1.Offset && at < f.l1.Offset+f.l1.Length:
		return !f.isCluster(entry)
	case !f.l2[at-at%f.cluster]:
		return false
	case entry&compressed != 0:
		offset := entry & (1<<sizeShift(f.cluster) - 1)
		return offset >= f.fileSize || binary.BigEndian.Uint64(raw)&copied != 0
	default:
		return !f.isCluster(entry &^ readsZero)
	}
}

func (f TableFilter) isCluster(offset int64) bool {
	return offset%f.cluster == 0 && offset < f.fileSize
}
