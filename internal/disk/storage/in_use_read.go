package storage

import (
	"encoding/binary"
	"errors"
	"maps"
	"math/bits"
	"slices"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/disk/qcow2"
)

// Limits of QEMU, from block/qcow2.h.
const (
	maxSnapshots = 65536
	maxDirectory = 64 << 20 // of snapshots or bitmaps
	maxTableSize = 32 << 20
)

const subclusters = 32

// ErrTables means that QEMU would refuse the tables of a qcow2 image.
var ErrTables = errors.New("the tables of the image are damaged; examine them with 'qemu-img check'")

// Intact reports whether ReadInUse can account for all data of the qcow2 image in size bytes. It cannot if the image has
// unknown features, or is so damaged that it does not even count its header as allocated.
func Intact(read Reader, size int64) (bool, error) {
	start, err := read.padded(Range{Length: 512})
	if err != nil {
		return false, err
	}
	cluster, width, table, invalid := refcountLayout(start)
	isCluster := func(offset int64) bool { return offset > 0 && offset < size && offset%cluster == 0 }
	if invalid != nil || !isCluster(table.Offset) {
		return false, nil
	}

	first, err := read.padded(Range{Length: cluster})
	if err != nil {
		return false, err
	}
	header, invalid := ParseHeader(first, Qcow2)
	if invalid != nil || header.External || header.Unrecognised != "" {
		return false, nil
	}

	entries, err := read.padded(Range{table.Offset, 512})
	if err != nil || !isCluster(int63(entries)) {
		return false, err
	}
	counts, err := read.padded(Range{int63(entries), 512})
	return referenced(counts, 0, width), err
}

// ReadInUse finds what belongs to an Intact qcow2 image in size bytes. It needs no key.
//
// It follows the tables, as 'qemu-img check' does; their layout is in QEMU's docs/interop/qcow2.rst. The reference counts would
// not do: a crash can outdate them, and they include clusters and subclusters that were allocated but never written.
func ReadInUse(read Reader, size int64) (InUse, error) {
	active, err := readMapping(read)
	if err != nil {
		return InUse{}, err
	}
	first, err := read.padded(Range{Length: active.cluster})
	if err != nil {
		return InUse{}, err
	}
	header, err := ParseHeader(first, Qcow2)
	if err != nil {
		return InUse{}, err
	}

	w := tableWalk{mapping: active, first: first, header: header, size: size, l2: map[int64]bool{}}
	w.found.Unit = w.cluster
	if w.hasSubclusters() {
		w.found.Unit /= subclusters
	}
	w.addCluster(0)
	w.addPiece(header.Keys)
	for _, add := range []func() error{w.addRefcounts, w.addActive, w.addSnapshots, w.addBitmaps, w.addL2Tables} {
		if err := add(); err != nil {
			return InUse{}, err
		}
	}
	w.found.Pieces = joined(w.found.Pieces)
	return w.found, nil
}

// tableWalk collects the ranges that the tables of an image refer to. It ignores those beyond its size, which read as zeros.
type tableWalk struct {
	mapping
	first  []byte // the first cluster
	header Header
	size   int64

	found  InUse
	l2     map[int64]bool // offsets of the L2 tables, which snapshots share
	tables int64          // bytes of the other tables that were read
}

func (w *tableWalk) hasSubclusters() bool { return w.entry > 8 }

// reach extends the image over the clusters of a range, and returns the part of the range that exists.
func (w *tableWalk) reach(r Range) Range {
	if r.Offset >= w.size || r.Length <= 0 {
		return Range{}
	}
	r.Length = min(r.Length, w.size-r.Offset)
	clusters := (r.End() + w.cluster - 1) / w.cluster
	w.found.End = max(w.found.End, min(clusters*w.cluster, w.size))
	return r
}

func (w *tableWalk) addUnits(r Range) {
	r = w.reach(r)
	for i := r.Offset / w.found.Unit; i*w.found.Unit < r.End(); i++ {
		if missing := i/8 + 1 - int64(len(w.found.Units)); missing > 0 {
			w.found.Units = append(w.found.Units, make([]byte, missing)...)
		}
		w.found.Units[i/8] |= 1 << (i % 8)
	}
}

func (w *tableWalk) addCluster(offset int64) { w.addUnits(Range{offset, w.cluster}) }

func (w *tableWalk) addPiece(r Range) {
	if r = w.reach(r); r.Length > 0 {
		w.found.Pieces = appendRange(w.found.Pieces, r)
	}
}

// readTable reads a table that begins a cluster. Tables never overlap, which bounds the work for a forged image.
func (w *tableWalk) readTable(r Range, limit int64) ([]byte, error) {
	if r.Length == 0 {
		return nil, nil
	}
	if r.Offset%w.cluster != 0 || r.Offset >= w.size || r.Length > limit || w.tables > w.size {
		return nil, ErrTables
	}
	w.tables += r.Length
	w.addPiece(r)
	return w.read.padded(r)
}

// addTable adds a table and the clusters that its entries point to, and returns their offsets.
func (w *tableWalk) addTable(r Range) (offsets []int64, _ error) {
	entries, err := w.readTable(r, maxTableSize)
	if err != nil {
		return nil, err
	}
	for entry := range slices.Chunk(entries, 8) {
		if offset := int63(entry) & qcow2.OffsetMask; offset != 0 && offset < w.size {
			w.addCluster(offset)
			offsets = append(offsets, offset)
		}
	}
	return offsets, nil
}

func (w *tableWalk) addRefcounts() error {
	_, _, table, err := refcountLayout(w.first)
	if err != nil {
		return err
	}
	_, err = w.addTable(table)
	return err
}

func (w *tableWalk) addActive() error { return w.addL1(w.area) }

func (w *tableWalk) addL1(r Range) error {
	offsets, err := w.addTable(r)
	for _, offset := range offsets {
		if offset%w.cluster != 0 {
			return ErrTables
		}
		w.l2[offset] = true
	}
	return err
}

// tableAt decodes the offset and the number of entries with which the entry of a snapshot or a bitmap begins.
func tableAt(entry []byte) Range {
	return Range{int63(entry), int64(binary.BigEndian.Uint32(entry[8:])) * 8}
}

func padTo8(n int64) int64 { return (n + 7) &^ 7 }

func (w *tableWalk) addSnapshots() error {
	const fixed = 40
	be := binary.BigEndian
	start := int63(w.first[64:])
	if w.header.Snapshots == 0 {
		return nil
	}
	if w.header.Snapshots > maxSnapshots || start%w.cluster != 0 || start >= w.size {
		return ErrTables
	}

	var directory []byte // its length is not stored
	var at int64
	for range w.header.Snapshots {
		if at+fixed > maxDirectory {
			return ErrTables
		}
		if at+fixed > int64(len(directory)) {
			var err error
			if directory, err = w.read.padded(Range{start, 2 * (at + fixed)}); err != nil {
				return err
			}
		}
		entry := directory[at:]
		length := fixed + int64(be.Uint16(entry[12:])) + int64(be.Uint16(entry[14:])) + int64(be.Uint32(entry[36:]))
		w.addPiece(Range{start + at, length})
		if err := w.addL1(tableAt(entry)); err != nil {
			return err
		}
		at += padTo8(length)
	}
	return nil
}

func (w *tableWalk) addBitmaps() error {
	const fixed, autoclearBitmaps = 24, 1
	be := binary.BigEndian
	if w.first[7] != 3 || w.first[95]&autoclearBitmaps == 0 { // QEMU ignores them
		return nil
	}
	directory, err := w.readTable(w.header.BitmapDirectory, maxDirectory)
	if err != nil {
		return err
	}
	for len(directory) >= fixed {
		if _, err := w.addTable(tableAt(directory)); err != nil {
			return err
		}
		length := fixed + int64(be.Uint16(directory[18:])) + int64(be.Uint32(directory[20:]))
		directory = directory[min(padTo8(length), int64(len(directory))):]
	}
	return nil
}

func (w *tableWalk) addL2Tables() error {
	const inFlight = 2 << 20 // bytes
	for offsets := range slices.Chunk(slices.Sorted(maps.Keys(w.l2)), int(min(32, inFlight/w.cluster))) {
		var reads errgroup.Group
		tables := make([][]byte, len(offsets))
		for i, offset := range offsets {
			reads.Go(func() (err error) {
				tables[i], err = w.read.padded(Range{offset, w.cluster})
				return err
			})
		}
		if err := reads.Wait(); err != nil {
			return err
		}
		for _, table := range tables {
			for entry := range slices.Chunk(table, int(w.entry)) {
				w.addData(entry)
			}
		}
	}
	return nil
}

// addData adds what an L2 entry has stored.
func (w *tableWalk) addData(entry []byte) {
	const compressed = 1 << 62
	descriptor := int63(entry)
	cluster := Range{descriptor & qcow2.OffsetMask, w.cluster}
	switch {
	case descriptor&compressed != 0:
		w.addPiece(w.compressedData(descriptor &^ compressed))
	case cluster.Offset == 0:
	case w.hasSubclusters():
		w.reach(cluster)
		written := binary.BigEndian.Uint32(entry[12:])
		for i := range int64(subclusters) {
			if written&(1<<i) != 0 {
				w.addUnits(Range{cluster.Offset + i*w.found.Unit, w.found.Unit})
			}
		}
	case hasData(descriptor):
		w.addUnits(cluster)
	default: // it reads as zeros, but keeps its place
		w.reach(cluster)
	}
}

// compressedData returns the place of a compressed cluster, whose end is stored only to the sector.
func (w *tableWalk) compressedData(descriptor int64) Range {
	clusterBits := bits.TrailingZeros64(uint64(w.cluster)) //nolint:gosec // it is positive
	offsetBits := 62 - (clusterBits - 8)
	offset := descriptor & (1<<offsetBits - 1)
	sectors := descriptor>>offsetBits + 1
	return Range{offset, sectors*512 - offset%512}
}
