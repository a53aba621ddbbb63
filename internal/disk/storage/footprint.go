package storage

import "virtlvm/internal/disk/qcow2"

// Footprint is what QEMU can write within the file of a qcow2 image when it commits an overlay into it. It can also append.
type Footprint struct {
	// Replaced are the ranges whose content no longer matters: free clusters, and data that the overlay hides.
	Replaced []Range
	// Updated are the ranges that keep a part of their content, such as tables.
	Updated []Range
	// Added is the amount of data for which the image has no clusters yet, in bytes.
	Added int64
}

// CommitFootprint reads only tables. size is that of the base's file. Neither image may have compressed clusters,
// subclusters, bitmaps or internal snapshots.
func CommitFootprint(overlay, base Reader, size int64) (f Footprint, _ error) {
	from, err := readMapping(overlay)
	if err != nil {
		return f, err
	}
	to, err := readMapping(base)
	if err != nil {
		return f, err
	}
	tables, err := eachReferenced(base.padded, f.freeUpTo(size))
	if err != nil {
		return f, err
	}
	f.Updated = append(tables, Range{Length: to.cluster}, to.area)

	// QEMU copies whole clusters of the image with the larger ones.
	type part struct{ guest, hidden, data int64 }
	var parts []part
	unit := max(from.cluster, to.cluster)
	err = from.each(func(guest, entry int64) {
		if guest -= guest % unit; len(parts) == 0 || parts[len(parts)-1].guest != guest {
			parts = append(parts, part{guest: guest})
		}
		p := &parts[len(parts)-1]
		p.hidden, p.data = p.hidden+from.cluster, p.data|entry&qcow2.OffsetMask
	})
	var entries []byte
	loaded := int64(-1)
	for _, p := range parts {
		for guest := p.guest; guest < p.guest+unit && err == nil; guest += to.cluster {
			var offset int64
			if guest/to.span() != loaded {
				offset, entries, err = to.table(guest)
				loaded, f.Updated = guest/to.span(), append(f.Updated, Range{offset, to.cluster})
			}
			if entries != nil {
				offset = int63(entries[guest%to.span()/to.cluster*to.entry:]) & qcow2.OffsetMask
			}
			f.add(Range{offset, to.cluster}, p.hidden == unit, p.data != 0)
		}
	}
	return f, err
}

// add records a write to a cluster, whose offset is 0 if it is not allocated.
func (f *Footprint) add(cluster Range, whole, data bool) {
	switch {
	case cluster.Offset != 0 && whole:
		f.Replaced = append(f.Replaced, cluster)
	case cluster.Offset != 0:
		f.Updated = append(f.Updated, cluster)
	case data:
		f.Added += cluster.Length
	}
}

// freeUpTo returns a visitor for eachReferenced that records the gaps between the clusters.
func (f *Footprint) freeUpTo(size int64) func(Range) {
	f.Replaced = []Range{{Length: size}}
	return func(used Range) {
		last := len(f.Replaced) - 1
		if f.Replaced[last].Length = used.Offset - f.Replaced[last].Offset; f.Replaced[last].Length == 0 {
			f.Replaced = f.Replaced[:last]
		}
		end := used.Offset + used.Length
		f.Replaced = append(f.Replaced, Range{end, max(0, size-end)})
	}
}
