package storage

// Clusters tells which parts of a disk a qcow2 image stores. It reads only tables, so it needs no key.
type Clusters struct{ tables mapping }

// ReadClusters reads the header and the L1 table of an image.
func ReadClusters(read Reader) (Clusters, error) {
	tables, err := readMapping(read)
	return Clusters{tables}, err
}

// Each visits the clusters that begin in a range of the disk and hide the backing image. data is false for a zero cluster.
func (c Clusters) Each(r Range, visit func(offset int64, data bool)) error {
	m := c.tables
	end := r.Offset + r.Length
	for start := r.Offset - r.Offset%m.span(); start < end; start += m.span() {
		_, entries, err := m.table(start)
		if err != nil {
			return err
		}
		for i := range int64(len(entries)) / m.entry {
			offset := start + i*m.cluster
			entry := m.entryAt(entries[i*m.entry:])
			if entry != 0 && offset >= r.Offset && offset < end {
				visit(offset, hasData(entry))
			}
		}
	}
	return nil
}
