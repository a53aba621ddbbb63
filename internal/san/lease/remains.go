package lease

import (
	"bytes"
	"encoding/binary"
)

// RecordSize is the number of bytes that the functions below need from the start of a lease.
const RecordSize = block

// hostMagic begins the record of a host ID.
const hostMagic = 0x12212010

// IsLockspace reports whether the start of a lease volume has the first host record of a VG's lockspace.
func IsLockspace(record []byte, vg string) bool {
	var l leader
	_, err := binary.Decode(record, binary.LittleEndian, &l)
	return err == nil && l.Magic == hostMagic && hasName(l.Lockspace, lockspacePrefix+vg)
}

// IsLeaseOf reports whether a record is the valid lease of the volume with a UUID.
func IsLeaseOf(record []byte, vg, lvUUID string) bool {
	l, err := readLeader(func(int64) ([]byte, error) { return record, nil })
	return err == nil && hasName(l.Lockspace, lockspacePrefix+vg) && hasName(l.Resource, lvUUID)
}

// hasName compares a name as sanlock stores it: padded with zeros, or truncated.
func hasName(field [48]byte, name string) bool {
	return string(bytes.TrimRight(field[:], "\x00")) == name[:min(len(name), len(field))]
}
