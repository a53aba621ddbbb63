package qcow2

import (
	"encoding/binary"
	"slices"
)

// refcounts are written as soon as they fill a block, so that an image of any size needs little memory.
type refcounts struct {
	table   []int64  // offsets of the blocks that are written
	pending []uint16 // of the clusters after those
}

// extend adds clusters with one reference each.
func (r *refcounts) extend(clusters int64) {
	for range clusters {
		r.pending = append(r.pending, 1)
	}
}

func (w *Writer) countsPerBlock() int64 { return w.spec.Cluster / 2 }

func (w *Writer) addRefcountBlock(counts []uint16) {
	block := make([]byte, 0, w.spec.Cluster)
	for _, n := range counts {
		block = binary.BigEndian.AppendUint16(block, n)
	}
	w.refcounts.table = append(w.refcounts.table, w.add(block))
}

func (w *Writer) addFullRefcounts() {
	for int64(len(w.refcounts.pending)) >= w.countsPerBlock() {
		w.addRefcountBlock(w.refcounts.pending[:w.countsPerBlock()])
		w.refcounts.pending = w.refcounts.pending[w.countsPerBlock():]
	}
}

// addRefcounts writes the remaining counts, including those of the clusters that it adds. It returns the offset of their table,
// which ends the file.
func (w *Writer) addRefcounts() int64 {
	written := int64(len(w.refcounts.table))
	pending := int64(len(w.refcounts.pending))
	var blocks, added int64
	for blocks*w.countsPerBlock() < pending+added {
		blocks++
		added = blocks + count((written+blocks)*entrySize, w.spec.Cluster)
	}
	w.refcounts.extend(added)
	for counts := range slices.Chunk(w.refcounts.pending, int(w.countsPerBlock())) {
		w.addRefcountBlock(counts)
	}

	table := make([]byte, len(w.refcounts.table)*entrySize)
	for i, offset := range w.refcounts.table {
		put(table, int64(i), offset, 0)
	}
	return w.add(table)
}
