// Package qcow2 writes a new image from its start to its end, which QEMU cannot: only the header is written twice. A
// backup can thus compute the checksums of its file in passing. It also merges such images without decompressing them,
// and encodes empty ones. See docs/interop/qcow2 in QEMU's source for the format.
package qcow2

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
)

// DefaultCluster is the usual and largest cluster size, in bytes.
const DefaultCluster = 64 << 10

// OffsetMask selects the position in the file from an L1 or L2 entry.
const OffsetMask = 1<<56 - sector

const (
	entrySize  = 8
	copied     = 1 << 63 // the reference count is 1
	compressed = 1 << 62
	readsZero  = 1
	sector     = 512
)

const (
	magic = "QFI\xfb\x00\x00\x00\x03" // with the version
	// featureCompression says that the header names a compression type.
	featureCompression = 1 << 3
	featureSubclusters = 1 << 4
)

// Spec describes an image.
type Spec struct {
	Size    int64  // virtual, in bytes
	Cluster int64  // DefaultCluster if 0
	Backing string // name of a qcow2 image
	Keys    []byte // the LUKS header of an encrypted image
	// Encrypt encrypts data in place for an offset in the file.
	Encrypt func(offset int64, data []byte) error
	// Compressed selects zstd clusters. QEMU does not encrypt those, so it excludes Keys.
	Compressed bool
}

// Output is an empty file. WriteAt only replaces a part of the first cluster.
type Output interface {
	io.Writer
	io.WriterAt
}

// Writer writes one image. It takes whole clusters in ascending order, and ignores all calls after an error.
type Writer struct {
	spec   Spec
	out    Output
	end    int64 // of the file
	l1, l2 []byte
	table  int64 // index of l2 in l1; -1 before the first cluster
	err    error

	stored    int64 // see Stored
	refcounts refcounts
	packer    packer
}

// NewWriter begins an image.
func NewWriter(out Output, spec Spec) *Writer {
	spec.Cluster = cmp.Or(spec.Cluster, DefaultCluster)
	w := &Writer{spec: spec, out: out, l2: make([]byte, spec.Cluster), table: -1}
	w.l1 = make([]byte, count(spec.Size, w.span())*entrySize)
	if spec.Compressed && spec.Keys != nil {
		w.err = errors.New("an encrypted image cannot be compressed")
	}
	w.add(w.l2) // the place of the header
	w.add(spec.Keys)
	return w
}

func count(n, unit int64) int64 { return (n + unit - 1) / unit }

// span returns the number of bytes that an L2 table maps.
func (w *Writer) span() int64 { return w.spec.Cluster / entrySize * w.spec.Cluster }

// add appends data in whole clusters, and returns its offset.
func (w *Writer) add(data []byte) int64 {
	at := w.end
	w.end += count(int64(len(data)), w.spec.Cluster) * w.spec.Cluster
	w.refcounts.extend((w.end - at) / w.spec.Cluster)
	for _, part := range [][]byte{data, make([]byte, w.end-at-int64(len(data)))} {
		if w.err == nil && len(part) > 0 {
			_, w.err = w.out.Write(part)
		}
	}
	return at
}

func put(table []byte, index, offset int64, flags uint64) {
	binary.BigEndian.PutUint64(table[index*entrySize:], uint64(offset)|flags) //nolint:gosec // never negative
}

// set maps the cluster at a virtual offset.
func (w *Writer) set(virtual, offset int64, flags uint64) {
	put(w.l2, w.seek(virtual), offset, flags)
}

// seek makes l2 the table of a virtual offset, and returns the index of its entry.
func (w *Writer) seek(virtual int64) int64 {
	if table := virtual / w.span(); table != w.table {
		w.endTable()
		w.table = table
	}
	return virtual % w.span() / w.spec.Cluster
}

func (w *Writer) endTable() {
	if w.table >= 0 {
		w.flushPacked()
		put(w.l1, w.table, w.add(w.l2), copied)
		clear(w.l2)
	}
}

// Data stores clusters, as far as they lie within the image. It may modify data.
func (w *Writer) Data(virtual int64, data []byte) error {
	data = data[:min(int64(len(data)), count(w.spec.Size-virtual, w.spec.Cluster)*w.spec.Cluster)]
	if w.spec.Compressed {
		w.compress(virtual, data)
	} else {
		w.addPlain(virtual, data)
	}
	return w.err
}

func (w *Writer) addPlain(virtual int64, data []byte) {
	if w.spec.Keys != nil && w.err == nil {
		w.err = w.spec.Encrypt(w.end, data)
	}
	at := w.add(data)
	for n := int64(0); n < int64(len(data)); n += w.spec.Cluster {
		w.set(virtual+n, at+n, copied)
	}
	w.stored += int64(len(data))
	w.addFullRefcounts()
}

// Stored returns the number of bytes in the clusters so far, before compression.
func (w *Writer) Stored() int64 { return w.stored }

// Zero makes clusters read as zeros, which takes no space without a backing image.
func (w *Writer) Zero(virtual, length int64) error {
	for at := virtual; w.spec.Backing != "" && at < min(virtual+length, w.spec.Size); at += w.spec.Cluster {
		w.set(at, 0, readsZero)
	}
	return w.err
}

// Close writes the remaining tables and the header.
func (w *Writer) Close() error {
	w.endTable()
	l1 := w.add(w.l1)
	header := w.header(l1, w.addRefcounts())
	if w.err == nil {
		_, w.err = w.out.WriteAt(header, 0)
	}
	return w.err
}

//nolint:gosec // the values fit their fields
func (w *Writer) header(l1, refcounts int64) []byte {
	const (
		luks     = 2
		zstdType = 1
	)
	be := binary.BigEndian
	s := w.spec
	h := newHeader(s.Size, s.Cluster)
	h.setTables(int64(len(w.l1)/entrySize), l1, refcounts, (w.end-refcounts)/s.Cluster)
	if s.Compressed {
		be.PutUint64(h[72:], featureCompression)
		h = append(h, zstdType, 0, 0, 0, 0, 0, 0, 0)
	}
	h = h.withLength()
	if s.Backing != "" {
		h = h.withBackingFormat("qcow2")
	}
	if s.Keys != nil {
		be.PutUint32(h[32:], luks)
		h = h.withExtension(extensionCryptoHeader, be.AppendUint64(be.AppendUint64(nil, uint64(s.Cluster)), uint64(len(s.Keys))))
	}
	return h.finish(s.Backing)
}
