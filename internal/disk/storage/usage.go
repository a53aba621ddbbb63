package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
)

// Usage is the space that a qcow2 image takes on its device, in bytes.
type Usage struct {
	Used int64 // all allocated clusters, metadata included
	End  int64 // offset after the last allocated cluster
}

// Reader returns a range of an image, or less at its end.
type Reader func(Range) ([]byte, error)

// ReadUsage reads the reference counts of the qcow2 image in a file or on an active device. Unlike qemu-img check, it
// needs neither the key nor the backing chain. While a guest writes, the result lags until the guest flushes.
func ReadUsage(ctx context.Context, path string) (Usage, error) {
	return ParseUsage(func(r Range) ([]byte, error) { return Read(ctx, path, r) })
}

// ParseUsage is ReadUsage with a function that reads the image. The layout is in QEMU's docs/interop/qcow2.rst.
func ParseUsage(read Reader) (u Usage, _ error) {
	tables, err := eachReferenced(func(r Range) ([]byte, error) {
		b, err := read(r)
		if err == nil && int64(len(b)) < r.Length {
			err = ErrFormat
		}
		return b, err
	}, func(cluster Range) { u.Used, u.End = u.Used+cluster.Length, cluster.Offset+cluster.Length })
	if err != nil || u.End <= tables[0].Offset { // the table must count itself
		return Usage{}, cmp.Or(err, ErrFormat)
	}
	return u, nil
}

// eachReferenced visits the allocated clusters in order. It returns the locations of the refcount table and its blocks.
// read must return whole ranges.
func eachReferenced(read Reader, visit func(Range)) (tables []Range, _ error) {
	header, err := read(Range{Length: 512})
	if err != nil {
		return nil, err
	}
	cluster, bits, area, err := refcountLayout(header)
	if err != nil {
		return nil, err
	}
	const featureDirty = 1
	if header[7] == 3 && header[79]&(featureDirty|featureCorrupt) != 0 {
		return nil, errors.New("the reference counts of the image are out of date; repair them with 'qemu-img check -r all'")
	}
	table, err := read(area)
	if err != nil {
		return nil, err
	}
	tables = []Range{area}
	perBlock := cluster * 8 / bits
	for i := range area.Length / 8 {
		at := Range{int63(table[i*8:]) &^ 511, cluster}
		if at.Offset == 0 {
			continue
		}
		block, err := read(at)
		if err != nil {
			return nil, err
		}
		tables = append(tables, at)
		for j := range perBlock {
			if referenced(block, j, bits) {
				visit(Range{(i*perBlock + j) * cluster, cluster})
			}
		}
	}
	return tables, nil
}

// refcountLayout returns the cluster size, the width of a reference count and the location of their table.
func refcountLayout(header []byte) (cluster, bits int64, table Range, err error) {
	const maxTable = 8 << 20
	if _, err := ParseHeader(header, Qcow2); errors.Is(err, ErrFormat) {
		return 0, 0, table, err
	}
	be := binary.BigEndian
	cluster, bits = 1<<be.Uint32(header[20:]), 16
	if header[7] == 3 {
		bits = 1 << min(header[99], 7)
	}
	if table = (Range{int63(header[48:]), int64(be.Uint32(header[56:])) * cluster}); bits > 64 || table.Length == 0 || table.Length > maxTable {
		err = ErrFormat
	}
	return cluster, bits, table, err
}

func referenced(block []byte, index, bits int64) bool {
	at := index * bits
	if bits < 8 {
		return block[at/8]>>(at%8)&(1<<bits-1) != 0
	}
	return slices.Max(block[at/8:][:bits/8]) != 0
}
