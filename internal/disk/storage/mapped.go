package storage

import (
	"encoding/binary"
	"slices"
)

// MappedSize returns how much guest data a qcow2 image stores, uncompressed and without its internal snapshots. Each
// block of unit bytes that contains any data counts in full, as in a copy with that cluster size.
func MappedSize(read Reader, unit int64) (size int64, err error) {
	const offsetMask, maxL1 = 1<<56 - 512, 32 << 20
	padded := func(r Range) ([]byte, error) { // a file can end within its last table
		b, err := read(r)
		return append(slices.Clip(b), make([]byte, r.Length-int64(len(b)))...), err
	}
	header, err := padded(Range{Length: 512})
	if err != nil {
		return 0, err
	}
	cluster, _, _, err := refcountLayout(header)
	area := Range{int63(header[40:]), int64(binary.BigEndian.Uint32(header[36:])) * 8}
	if err != nil || area.Length > maxL1 {
		return 0, ErrFormat
	}
	l1, err := padded(area)
	if err != nil {
		return 0, err
	}
	entry, last := int64(8), int64(-1)
	if unit = max(unit, cluster); header[7] == 3 && header[79]&featureExtendedL2 != 0 {
		entry = 16
	}
	for i := range area.Length / 8 {
		offset := int63(l1[i*8:]) & offsetMask
		if offset == 0 {
			continue
		}
		l2, err := padded(Range{offset, cluster})
		if err != nil {
			return 0, err
		}
		for j := range cluster / entry {
			if block := (i*cluster/entry + j) * cluster / unit; block != last && int63(l2[j*entry:])&offsetMask != 0 {
				size, last = size+unit, block
			}
		}
	}
	return size, nil
}
