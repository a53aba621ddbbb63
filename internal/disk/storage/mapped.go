package storage

import (
	"encoding/binary"
	"slices"
)

// offsetMask selects the position in the file from an L1 or L2 entry.
const offsetMask = 1<<56 - 512

// mapping translates the guest offsets of a qcow2 image. The layout is in QEMU's docs/interop/qcow2.rst.
type mapping struct {
	read           Reader
	cluster, entry int64 // sizes of a cluster and of an L2 entry
	area           Range // of the L1 table
	l1             []byte
}

// padded returns zeros beyond the end, because a file can end within its last table.
func (read Reader) padded(r Range) ([]byte, error) {
	b, err := read(r)
	return append(slices.Clip(b), make([]byte, r.Length-int64(len(b)))...), err
}

func readMapping(read Reader) (m mapping, _ error) {
	const maxL1 = 32 << 20
	header, err := read.padded(Range{Length: 512})
	if err != nil {
		return m, err
	}
	m = mapping{read: read, entry: 8, area: Range{int63(header[40:]), int64(binary.BigEndian.Uint32(header[36:])) * 8}}
	if m.cluster, _, _, err = refcountLayout(header); err != nil || m.area.Length > maxL1 {
		return m, ErrFormat
	}
	if header[7] == 3 && header[79]&featureExtendedL2 != 0 {
		m.entry = 16
	}
	m.l1, err = read.padded(m.area)
	return m, err
}

// span returns the number of guest bytes that one L2 table maps.
func (m mapping) span() int64 { return m.cluster / m.entry * m.cluster }

// table returns the position and content of the L2 table for a guest offset, or nil.
func (m mapping) table(guest int64) (offset int64, entries []byte, err error) {
	if i := guest / m.span() * 8; i < m.area.Length {
		offset = int63(m.l1[i:]) & offsetMask
	}
	if offset != 0 {
		entries, err = m.read.padded(Range{offset, m.cluster})
	}
	return offset, entries, err
}

// each visits the L2 entries that are in use, in the order of their guest offsets.
func (m mapping) each(visit func(guest, entry int64)) error {
	for i := range m.area.Length / 8 {
		_, entries, err := m.table(i * m.span())
		if err != nil {
			return err
		}
		for j := range int64(len(entries)) / m.entry {
			if entry := int63(entries[j*m.entry:]); entry != 0 {
				visit(i*m.span()+j*m.cluster, entry)
			}
		}
	}
	return nil
}

// hasData is false for a zero cluster, which keeps its place in the file after a discard with discard_no_unref.
func hasData(entry int64) bool {
	const zero, compressed = 1, 1 << 62
	return entry&offsetMask != 0 && entry&(zero|compressed) != zero
}

// EstimateCopy estimates the size of the data and L2 tables in a copy of a qcow2 image. It reads a limited sample of the
// tables, so it is exact only for a small image.
func EstimateCopy(read Reader) (int64, error) {
	const sample = 32
	m, err := readMapping(read)
	if err != nil {
		return 0, err
	}
	var tables, taken, clusters int64
	for entry := range slices.Chunk(m.l1, 8) {
		tables += min(1, int63(entry)&offsetMask)
	}
	seen := int64(0)
	for entry := range slices.Chunk(m.l1, 8) {
		if seen += min(1, int63(entry)&offsetMask); int63(entry)&offsetMask != 0 && seen*sample > taken*tables {
			taken++
		} else {
			clear(entry)
		}
	}
	err = m.each(func(_, entry int64) {
		if hasData(entry) {
			clusters++
		}
	})
	return (clusters*tables/max(1, taken) + tables) * m.cluster, err
}

// MappedSize returns how much guest data a qcow2 image stores, uncompressed and without its internal snapshots. Each
// block of unit bytes that contains any data counts in full, as in a copy with that cluster size.
func MappedSize(read Reader, unit int64) (size int64, _ error) {
	m, err := readMapping(read)
	if err != nil {
		return 0, err
	}
	unit = max(unit, m.cluster)
	last := int64(-1)
	err = m.each(func(guest, entry int64) {
		if guest/unit != last && hasData(entry) {
			size, last = size+unit, guest/unit
		}
	})
	return size, err
}
