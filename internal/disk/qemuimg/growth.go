package qemuimg

import (
	"context"
	"encoding/binary"
	"fmt"

	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/storage"
)

// CommitGrowth returns the space that committing one qcow2 image allocates in another, apart from bitmaps and the
// top-level tables. Unlike qemu-img measure, it needs no key and counts only the clusters that the base lacks.
func CommitGrowth(ctx context.Context, topPath, basePath string) (growth int64, err error) {
	top, base := readClusterMap(ctx, topPath), readClusterMap(ctx, basePath)
	// Zeros take no data cluster if they cover whole clusters of a version 3 image.
	zerosAreFree := top.cluster >= base.cluster && base.version == 3
	counted, table := int64(0), int64(-1)
	for at := int64(0); at < top.size && top.err == nil && base.err == nil; at += min(top.cluster, base.cluster) {
		if top.tableEntry(at) == 0 {
			at += top.span() - min(top.cluster, base.cluster)
			continue
		}
		entry, subclusters := top.entry(ctx, at)
		if entry|subclusters == 0 || at < counted {
			continue
		}
		if at/base.span() != table && base.tableEntry(at)&flagCopied == 0 {
			table, growth = at/base.span(), growth+base.cluster
		}
		zero := entry&(flagCompressed|flagZero) == flagZero || subclusters == allZero
		if old, _ := base.entry(ctx, at); old&flagCopied == 0 && (!zero || !zerosAreFree) {
			counted, growth = (at/base.cluster+1)*base.cluster, growth+base.cluster
		}
	}
	for _, m := range []*clusterMap{top, base} {
		if m.err != nil {
			return 0, fmt.Errorf("cannot read the cluster map of %s: %w", m.path, m.err)
		}
	}
	return growth + growth/base.cluster*8, nil // with the widest reference counts
}

// Bits of L1 and L2 entries, from QEMU's docs/interop/qcow2.rst.
const (
	flagCopied     = 1 << 63 // the cluster can be overwritten in place
	flagCompressed = 1 << 62
	flagZero       = 1
	allZero        = 1<<64 - 1<<32 // the bitmap of a cluster whose subclusters all read as zeros
)

// clusterMap reads the L1 and L2 tables of an image. After an error it reports every cluster as unallocated.
type clusterMap struct {
	path                     string
	version                  byte
	size, cluster, entrySize int64
	l1, l2                   []byte
	l2Offset                 int64
	err                      error
}

func readClusterMap(ctx context.Context, path string) *clusterMap {
	const featureExtendedL2, largestL1 = 1 << 4, 32 << 20
	h, err := storage.ReadHeader(ctx, path, storage.Qcow2)
	m := &clusterMap{path: path, size: h.Size, entrySize: 8, err: err}
	b := m.read(ctx, 0, 512)
	if m.version, m.cluster = b[7], 1<<b[23]; m.version == 3 && b[79]&featureExtendedL2 != 0 {
		m.entrySize = 16
	}
	m.l1 = m.read(ctx, int64(binary.BigEndian.Uint64(b[40:])&qcow2.OffsetMask), min(8*int64(binary.BigEndian.Uint32(b[36:])), largestL1))
	return m
}

func (m *clusterMap) read(ctx context.Context, offset, length int64) (b []byte) {
	if m.err == nil {
		b, m.err = storage.Read(ctx, m.path, storage.Range{Offset: offset, Length: length})
	}
	return append(b, make([]byte, int(length)-len(b))...)
}

// span is the part of the disk that one L2 table maps, in bytes.
func (m *clusterMap) span() int64 { return m.cluster / m.entrySize * m.cluster }

func (m *clusterMap) tableEntry(at int64) uint64 {
	if i := at / m.span() * 8; i < int64(len(m.l1)) {
		return binary.BigEndian.Uint64(m.l1[i:])
	}
	return 0
}

func (m *clusterMap) entry(ctx context.Context, at int64) (entry, subclusters uint64) {
	offset := int64(m.tableEntry(at) & qcow2.OffsetMask)
	if offset == 0 {
		return 0, 0
	}
	if offset != m.l2Offset {
		m.l2, m.l2Offset = m.read(ctx, offset, m.cluster), offset
	}
	b := m.l2[at%m.span()/m.cluster*m.entrySize:]
	if m.entrySize > 8 {
		subclusters = binary.BigEndian.Uint64(b[8:])
	}
	return binary.BigEndian.Uint64(b), subclusters
}
