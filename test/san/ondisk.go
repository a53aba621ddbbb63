package san

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// The label and the metadata area follow lib/label/label.h and lib/format_text/layout.h in LVM. The lease follows leader.h and
// mode_block.h in sanlock.
const (
	sectorSize = 512
	areaStart  = 4096
	// defaultAreaSize is LVM's, in bytes.
	defaultAreaSize = 1020 << 10
	vgLeaseOffset   = glOffset + leaseSize
)

// piece is a part of a device. The rest of a device is zero.
type piece struct {
	offset int64
	data   []byte
}

// readPieces returns a range of a device.
func readPieces(pieces []piece, offset, length int64) []byte {
	out := make([]byte, length)
	for _, p := range pieces {
		from := max(p.offset, offset)
		to := min(p.offset+int64(len(p.data)), offset+length)
		if from < to {
			copy(out[from-offset:], p.data[from-p.offset:to-p.offset])
		}
	}
	return out
}

// metadataArea is the area of a VG, with one version in its ring. It is immutable.
type metadataArea struct {
	sequence int
	size     int64
	text     []byte
	checksum uint32 // of text
}

// area returns the metadata area of a VG, which is built once for each version. The caller holds the state's lock.
func (s *SAN) area(vg *vgState) *metadataArea {
	if a := s.areas[vg.UUID]; a != nil && a.sequence == vg.Sequence {
		return a
	}
	text, layoutSize := vg.metadataText()
	a := &metadataArea{sequence: vg.Sequence, size: defaultAreaSize, text: text, checksum: lvmChecksum(text)}
	// It grows with the volumes, so that a test can have any number of them, and fills it only with the tags of the VG.
	for layoutSize > a.size/4 || int64(len(text)) > a.ringSize() {
		a.size = 2*a.size + areaStart
	}
	s.areas[vg.UUID] = a
	return a
}

func (a *metadataArea) ringSize() int64 { return a.size - sectorSize }

// free is vg_mda_free: the ring must hold two versions, each from the start of a sector.
func (a *metadataArea) free() int64 {
	return max(0, a.ringSize()/2-sectorSize-int64(len(a.text))) / sectorSize * sectorSize
}

// textOffset is where the text begins in the area. Each version lies a quarter of the ring after the previous one, and every fourth wraps.
func (a *metadataArea) textOffset() int64 {
	sectors := a.ringSize() / sectorSize
	quarter := int64(a.sequence % 4)
	return sectorSize + (quarter*sectors/4+sectors-1)%sectors*sectorSize
}

// pieces returns the content of a LUN in the order in which it is written, with the committed slot last.
func (a *metadataArea) pieces(pvUUID string) []piece {
	offset := a.textOffset()
	untilEnd := min(int64(len(a.text)), a.size-offset)
	return []piece{
		{areaStart + offset, a.text[:untilEnd]},
		{areaStart + sectorSize, a.text[untilEnd:]},
		{sectorSize, a.label(pvUUID)},
		{areaStart, a.header()},
	}
}

func (a *metadataArea) label(pvUUID string) []byte {
	const extensionVersion, usedFlag = 2, 1
	le := binary.LittleEndian
	end := uint64(areaStart + a.size)
	b := make([]byte, sectorSize)
	copy(b, "LABELONE")
	le.PutUint64(b[8:], 1)   // its sector
	le.PutUint32(b[20:], 32) // the offset of the PV header
	copy(b[24:], "LVM2 001")
	copy(b[32:], strings.ReplaceAll(pvUUID, "-", ""))
	le.PutUint64(b[64:], end) // the size of the device
	le.PutUint64(b[72:], end) // the start of the data area; an empty entry ends each list
	le.PutUint64(b[104:], areaStart)
	le.PutUint64(b[112:], uint64(a.size))
	le.PutUint32(b[136:], extensionVersion)
	le.PutUint32(b[140:], usedFlag)
	le.PutUint32(b[16:], lvmChecksum(b[20:]))
	return b
}

func (a *metadataArea) header() []byte {
	le := binary.LittleEndian
	b := make([]byte, sectorSize)
	copy(b[4:], " LVM2 x[5A%r0N*>")
	le.PutUint32(b[20:], 1) // the version of the format
	le.PutUint64(b[24:], areaStart)
	le.PutUint64(b[32:], uint64(a.size))
	le.PutUint64(b[40:], uint64(a.textOffset()))
	le.PutUint64(b[48:], uint64(len(a.text)))
	le.PutUint32(b[56:], a.checksum)
	le.PutUint32(b, lvmChecksum(b[4:]))
	return b
}

// lvmChecksum is calc_crc in LVM, which does not invert its result.
func lvmChecksum(data []byte) uint32 {
	const initial = 0xf597a6cf
	return ^crc32.Update(^uint32(initial), crc32.IEEETable, data)
}

// vgLease returns the lock of a VG as sanlock stores it: the leader record, and a sector for each host.
// writer is a host that holds it exclusively, unless the state names another, or nil.
func (st *state) vgLease(vg *vgState, writer *hostState) []piece {
	const magic, version, alignedToMiB, maxHosts = 0x06152010, 0x00060004, 0x10, 2000
	le := binary.LittleEndian
	l := vg.VGL
	if l.Timestamp == 0 && writer != nil {
		l = lease{Timestamp: 1, Own: writer.ID, Lver: l.Lver}
		if d := vg.Deltas[writer.ID]; d != nil {
			l.Gen = d.Gen
		}
	}
	b := make([]byte, sectorSize)
	le.PutUint32(b, magic)
	le.PutUint32(b[4:], version)
	le.PutUint32(b[8:], alignedToMiB)
	le.PutUint32(b[12:], sectorSize)
	le.PutUint64(b[16:], maxHosts)
	le.PutUint64(b[24:], maxHosts)
	le.PutUint64(b[32:], uint64(l.Own))
	le.PutUint64(b[40:], uint64(l.Gen))
	le.PutUint64(b[48:], uint64(l.Lver))
	copy(b[56:104], "lvm_"+vg.Name)
	copy(b[104:], "VGLK")
	le.PutUint64(b[152:], uint64(l.Timestamp))
	le.PutUint32(b[168:], ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), b[:168]))
	le.PutUint64(b[176:], uint64(l.Own)) // who wrote it

	pieces := []piece{{vgLeaseOffset, b}}
	for id := range vg.Deltas {
		pieces = append(pieces, piece{vgLeaseOffset + int64(id+1)*sectorSize, l.hostSector(id)})
	}
	return pieces
}

// hostSector shows whether a host shares a lease.
func (l *lease) hostSector(id int) []byte {
	const modeBlock, shared = 128, 1
	b := make([]byte, sectorSize)
	for _, holder := range l.SH {
		if holder.ID == id {
			binary.LittleEndian.PutUint32(b[modeBlock:], shared)
			binary.LittleEndian.PutUint64(b[modeBlock+8:], uint64(holder.Gen))
		}
	}
	return b
}
