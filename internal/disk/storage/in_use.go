package storage

import (
	"cmp"
	"slices"
)

// InUse is the part of a device or file that belongs to a qcow2 image. The rest was never written or has been freed, so on
// a volume it can contain the data of deleted volumes.
type InUse struct {
	// Units has a bit for each cluster, or subcluster, of Unit bytes that is used as a whole.
	Unit  int64  `json:"unit"`
	Units []byte `json:"units"`
	// Pieces are the tables and compressed data that do not fill their clusters, in order.
	Pieces []Range `json:"pieces"`
	// End is the offset after the last cluster that the image refers to, even if it has not written that.
	End int64 `json:"end"`
}

// End returns the offset after a range.
func (r Range) End() int64 { return r.Offset + r.Length }

func (r Range) clip(to Range) Range {
	start := max(r.Offset, to.Offset)
	return Range{start, min(r.End(), to.End()) - start}
}

// Within returns the used parts of a range, in order.
func (u InUse) Within(r Range) []Range {
	var parts []Range
	for i := r.Offset / u.Unit; i*u.Unit < r.End() && i/8 < int64(len(u.Units)); i++ {
		if u.Units[i/8]&(1<<(i%8)) != 0 {
			parts = append(parts, Range{i * u.Unit, u.Unit}.clip(r))
		}
	}

	first, _ := slices.BinarySearchFunc(u.Pieces, r.Offset+1, func(p Range, end int64) int { return cmp.Compare(p.End(), end) })
	for _, piece := range u.Pieces[first:] {
		if piece.Offset >= r.End() {
			break
		}
		parts = append(parts, piece.clip(r))
	}
	return joined(parts)
}

// joined sorts ranges in place, and merges those that touch.
func joined(all []Range) []Range {
	slices.SortFunc(all, func(a, b Range) int { return cmp.Compare(a.Offset, b.Offset) })
	merged := all[:0]
	for _, r := range all {
		merged = appendRange(merged, r)
	}
	return merged
}

// appendRange extends the last range instead if r continues it.
func appendRange(all []Range, r Range) []Range {
	if len(all) == 0 {
		return append(all, r)
	}
	last := &all[len(all)-1]
	if r.Offset < last.Offset || r.Offset > last.End() {
		return append(all, r)
	}
	last.Length = max(last.End(), r.End()) - last.Offset
	return all
}

// KeepOnly zeroes data, which was read at an offset, except for some ranges in ascending order.
func KeepOnly(data []byte, offset int64, keep []Range) {
	whole := Range{offset, int64(len(data))}
	var done int64
	for _, r := range keep {
		if r = r.clip(whole); r.Length <= 0 {
			continue
		}
		clear(data[done:max(done, r.Offset-offset)])
		done = max(done, r.End()-offset)
	}
	clear(data[done:])
}
