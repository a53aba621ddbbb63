package storage

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/disk/qcow2"
)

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
		offset = int63(m.l1[i:]) & qcow2.OffsetMask
	}
	if offset != 0 {
		entries, err = m.read.padded(Range{offset, m.cluster})
	}
	return offset, entries, err
}

// each visits the L2 entries that are in use, in the order of their guest offsets. A cluster without an allocated subcluster
// is reported as a zero cluster.
func (m mapping) each(visit func(guest, entry int64)) error {
	var starts []int64
	for i := range m.area.Length / 8 {
		if int63(m.l1[i*8:])&qcow2.OffsetMask != 0 {
			starts = append(starts, i*m.span())
		}
	}
	const inFlight = 2 << 20 // bytes; serial reads would take four seconds per TiB at a latency of 2 ms
	for part := range slices.Chunk(starts, int(min(32, inFlight/m.cluster))) {
		var reads errgroup.Group
		tables := make([][]byte, len(part))
		for i, start := range part {
			reads.Go(func() (err error) {
				_, tables[i], err = m.table(start)
				return err
			})
		}
		if err := reads.Wait(); err != nil {
			return err
		}
		for i, entries := range tables {
			for j := range m.cluster / m.entry {
				if entry := m.entryAt(entries[j*m.entry:]); entry != 0 {
					visit(part[i]+j*m.cluster, entry)
				}
			}
		}
	}
	return nil
}

func (m mapping) entryAt(b []byte) int64 {
	entry := int63(b)
	if m.entry > 8 && binary.BigEndian.Uint32(b[12:]) == 0 && entry|int64(binary.BigEndian.Uint32(b[8:])) != 0 {
		entry |= 1
	}
	return entry
}

// hasData is false for a zero cluster, which keeps its place in the file after a discard with discard_no_unref.
func hasData(entry int64) bool {
	const zero, compressed = 1, 1 << 62
	return entry&qcow2.OffsetMask != 0 && entry&(zero|compressed) != zero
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
		tables += min(1, int63(entry)&qcow2.OffsetMask)
	}
	seen := int64(0)
	for entry := range slices.Chunk(m.l1, 8) {
		offset := int63(entry) & qcow2.OffsetMask
		seen += min(1, offset)
		if offset != 0 && seen*sample > taken*tables {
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

// MappedBeyond returns how much guest data a qcow2 image stores from an offset of its disk on.
func MappedBeyond(read Reader, offset int64) (size int64, _ error) {
	m, err := readMapping(read)
	if err != nil {
		return 0, err
	}
	clear(m.l1[:min(offset/m.span()*8, int64(len(m.l1)))]) // the tables before it are not read
	err = m.each(func(guest, entry int64) {
		if guest >= offset && hasData(entry) {
			size += m.cluster
		}
	})
	return size, err
}
