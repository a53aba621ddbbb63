package qcow2

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
)

// Extent is a range of a file or disk, in bytes.
type Extent struct{ Offset, Length int64 }

// Image reads the tables of a backup's image. It is not safe for concurrent use.
type Image struct {
	file          io.ReaderAt
	size, cluster int64
	encrypted     bool
	zstd          bool
	l1Offset      int64
	l1, l2        []byte
	table         int64 // index of l2 in l1, or -1
}

var errUnsupported = errors.New("it is not a qcow2 image of a backup")

func int63(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) & math.MaxInt64) }

// Open reads the header and the L1 table. file must deliver zeros beyond its end.
func Open(file io.ReaderAt) (*Image, error) {
	header := make([]byte, sector)
	if _, err := file.ReadAt(header, 0); err != nil {
		return nil, err
	}
	features := binary.BigEndian.Uint64(header[72:])
	im := &Image{
		file: file, size: int63(header[24:]), cluster: 1 << binary.BigEndian.Uint32(header[20:]), l1Offset: int63(header[40:]) & OffsetMask,
		encrypted: binary.BigEndian.Uint32(header[32:]) != 0, zstd: features == featureCompression, table: -1,
	}
	isKnown := bytes.HasPrefix(header, []byte(magic)) && features&^featureCompression == 0
	hasValidClusters := im.cluster >= sector && im.cluster <= DefaultCluster
	if !isKnown || !hasValidClusters || im.size/im.span() > maxL1/entrySize {
		return nil, errUnsupported
	}
	im.l1 = make([]byte, count(im.size, im.span())*entrySize)
	im.l2 = make([]byte, im.cluster)
	_, err := file.ReadAt(im.l1, im.l1Offset)
	return im, err
}

func (im *Image) span() int64 { return im.cluster / entrySize * im.cluster }

// tableAt returns the offset of the L2 table for a virtual offset, or 0.
func (im *Image) tableAt(virtual int64) int64 {
	if virtual >= im.size {
		return 0
	}
	return int63(im.l1[virtual/im.span()*entrySize:]) & OffsetMask
}

// entry returns the L2 entry of a virtual offset, which is 0 if the backing image applies.
func (im *Image) entry(virtual int64) (int64, error) {
	offset := im.tableAt(virtual)
	if offset == 0 {
		return 0, nil
	}
	if table := virtual / im.span(); table != im.table {
		im.table = -1
		if _, err := im.file.ReadAt(im.l2, offset); err != nil {
			return 0, err
		}
		im.table = table
	}
	return int63(im.l2[virtual%im.span()/im.cluster*entrySize:]), nil
}

// each visits the entries that hide the backing image, in a range that begins with a table.
func (im *Image) each(area Extent, visit func(virtual, entry int64) error) error {
	for start := area.Offset; start < area.Offset+area.Length; start += im.span() {
		if im.tableAt(start) == 0 {
			continue
		}
		for at := start; at < start+im.span(); at += im.cluster {
			entry, err := im.entry(at)
			if err != nil {
				return err
			}
			if entry == 0 {
				continue
			}
			if err := visit(at, entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// place returns where the file has the data of an entry. It is empty for a zero cluster.
func (im *Image) place(entry int64) Extent {
	if entry&compressed != 0 {
		offset := entry & (1<<sizeShift(im.cluster) - 1)
		sectors := entry&^compressed>>sizeShift(im.cluster) + 1
		return Extent{offset, sectors*sector - offset%sector}
	}
	if entry&readsZero != 0 {
		return Extent{}
	}
	return Extent{entry & OffsetMask, im.cluster}
}

// Affected visits the ranges of a disk that depend on the damaged parts of one image, except for clusters that an image above hides.
func Affected(im *Image, above []*Image, isDamaged func(Extent) bool, visit func(Extent)) error {
	checkCluster := func(virtual, entry int64) error {
		if !isDamaged(im.place(entry)) {
			return nil
		}
		for _, upper := range above {
			if hiding, err := upper.entry(virtual); hiding != 0 || err != nil {
				return err
			}
		}
		visit(Extent{virtual, min(im.cluster, im.size-virtual)})
		return nil
	}
	for start := int64(0); start < im.size; start += im.span() {
		area := Extent{start, min(im.span(), im.size-start)}
		lacksTable := im.tableAt(start) != 0 && isDamaged(Extent{im.tableAt(start), im.cluster})
		if lacksTable || isDamaged(Extent{im.l1Offset + start/im.span()*entrySize, entrySize}) {
			visit(area)
			continue
		}
		if err := im.each(area, checkCluster); err != nil {
			return err
		}
	}
	return nil
}
