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
	Used int64 // all allocated clusters, metadata included; an estimate if there are more than usageSample refcount blocks
	End  int64 // offset after the last allocated cluster
}

// Reader returns a range of an image, or less at its end. Several goroutines may call it at once.
type Reader func(Range) ([]byte, error)

// ReadUsage reads the reference counts of the qcow2 image in a file or on an active device. Unlike qemu-img check, it
// needs neither the key nor the backing chain. While a guest writes, the result lags until the guest flushes.
func ReadUsage(ctx context.Context, path string) (Usage, error) {
	return ParseUsage(func(r Range) ([]byte, error) { return Read(ctx, path, r) })
}

// usageSample is the number of refcount blocks that ParseUsage reads. Each covers 2 GiB of an ordinary image.
const usageSample = 16

// ParseUsage is ReadUsage with a function that reads the image. The layout is in QEMU's docs/interop/qcow2.rst.
func ParseUsage(read Reader) (u Usage, _ error) {
	counts, err := readRefcounts(func(r Range) ([]byte, error) {
		b, err := read(r)
		if err == nil && int64(len(b)) < r.Length {
			err = ErrFormat
		}
		return b, err
	})
	rest := len(counts.blocks)
	for ; rest > 0 && u.End == 0 && err == nil; rest-- {
		err = counts.each(counts.blocks[rest-1], func(c Range) { u.Used, u.End = u.Used+c.Length, c.Offset+c.Length })
	}
	var sampled int64
	n := min(rest, usageSample-1)
	for i := 0; i < n && err == nil; i++ {
		err = counts.each(counts.blocks[(2*i+1)*rest/(2*n)], func(c Range) { sampled += c.Length })
	}
	if err != nil || u.End <= counts.table.Offset { // the table must count itself
		return Usage{}, cmp.Or(err, ErrFormat)
	}
	u.Used += sampled / counts.cluster * int64(rest) / int64(max(n, 1)) * counts.cluster
	return u, nil
}

// refcounts is the refcount table of an image.
type refcounts struct {
	read          Reader
	cluster, bits int64
	table         Range
	blocks        []refcountBlock // in order
}

type refcountBlock struct {
	Range
	index int64
}

// readRefcounts needs a reader that returns whole ranges.
func readRefcounts(read Reader) (c refcounts, _ error) {
	header, err := read(Range{Length: 512})
	if c.read = read; err == nil {
		c.cluster, c.bits, c.table, err = refcountLayout(header)
	}
	if err != nil {
		return c, err
	}
	const featureDirty = 1
	if header[7] == 3 && header[79]&(featureDirty|featureCorrupt) != 0 {
		return c, errors.New("the reference counts of the image are out of date; repair them with 'qemu-img check -r all'")
	}
	table, err := read(c.table)
	for i := range int64(len(table)) / 8 {
		if offset := int63(table[i*8:]) &^ 511; offset != 0 {
			c.blocks = append(c.blocks, refcountBlock{Range{offset, c.cluster}, i})
		}
	}
	return c, err
}

// each visits the allocated clusters of a block in order.
func (c refcounts) each(b refcountBlock, visit func(Range)) error {
	block, err := c.read(b.Range)
	if err != nil {
		return err
	}
	perBlock := c.cluster * 8 / c.bits
	for j := range perBlock {
		if referenced(block, j, c.bits) {
			visit(Range{(b.index*perBlock + j) * c.cluster, c.cluster})
		}
	}
	return nil
}

// eachReferenced visits all allocated clusters in order. It returns the locations of the refcount table and its blocks.
func eachReferenced(read Reader, visit func(Range)) ([]Range, error) {
	counts, err := readRefcounts(read)
	tables := []Range{counts.table}
	for i := 0; i < len(counts.blocks) && err == nil; i++ {
		tables, err = append(tables, counts.blocks[i].Range), counts.each(counts.blocks[i], visit)
	}
	return tables, err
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
