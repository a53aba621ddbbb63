package qcow2

import "encoding/binary"

// Empty describes an unencrypted image without data.
type Empty struct {
	Size          int64 // virtual, in bytes; it is rounded up to whole sectors
	Cluster       int64 // in bytes
	Subclusters   bool  // extended L2 entries
	Backing       string
	BackingFormat string
}

// Limits of QEMU, in bytes.
const (
	maxL1                 = 32 << 20
	maxCluster            = 2 << 20
	minClusterSubclusters = 16 << 10
	maxBackingName        = 1023
)

// The clusters of an empty image, in the order in which qemu-img creates them. The header is first, and the L1 table can take several.
const (
	atRefcountTable = 1 + iota
	atRefcountBlock
	atL1
)

// Encode returns all clusters of the image. ok is false if it is invalid, or needs more than one block of reference counts.
func (e Empty) Encode() (image []byte, ok bool) {
	if !e.isValid() {
		return nil, false
	}
	l2Entry := int64(entrySize)
	if e.Subclusters {
		l2Entry *= 2
	}
	tables := count(e.Size, e.Cluster/l2Entry*e.Cluster)
	clusters := atL1 + count(tables*entrySize, e.Cluster)
	if tables*entrySize > maxL1 || clusters > e.Cluster/2 {
		return nil, false
	}

	header := e.header(tables)
	if int64(len(header)) > e.Cluster {
		return nil, false
	}
	image = make([]byte, clusters*e.Cluster)
	copy(image, header)
	put(image[atRefcountTable*e.Cluster:], 0, atRefcountBlock*e.Cluster, 0)
	for i := range clusters {
		binary.BigEndian.PutUint16(image[atRefcountBlock*e.Cluster+2*i:], 1)
	}
	return image, true
}

func (e Empty) isValid() bool {
	const maxSize = 1 << 61
	smallest := int64(sector)
	if e.Subclusters {
		smallest = minClusterSubclusters
	}
	hasValidClusters := e.Cluster >= smallest && e.Cluster <= maxCluster && e.Cluster&(e.Cluster-1) == 0
	hasValidSize := e.Size > 0 && e.Size <= maxSize
	hasValidBacking := len(e.Backing) <= maxBackingName && (e.Backing == "") == (e.BackingFormat == "")
	return hasValidClusters && hasValidSize && hasValidBacking
}

func (e Empty) header(tables int64) []byte {
	h := newHeader(count(e.Size, sector)*sector, e.Cluster)
	h.setTables(tables, atL1*e.Cluster, atRefcountTable*e.Cluster, 1)
	if e.Subclusters {
		binary.BigEndian.PutUint64(h[72:], featureSubclusters)
	}
	return h.withLength().withBackingFormat(e.BackingFormat).finish(e.Backing)
}
