package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// A lease on the disk, little endian: sector 0 names its owner and who has written that, sector 1+N belongs to the
// host with host_id N. See leader_record and paxos_dblock in sanlock's source.
const (
	leaderMagic  = 0x06152010
	atSectorSize = 12  // of sector 0: bytes of a sector, 32 bits
	atOwner      = 32  // of sector 0: host_id, 64 bits, and at most 2000
	atWriter     = 176 // of sector 0: the same of who has written it
	atFlags      = 52  // of a host's sector, 32 bits
	flagReleased = 1
	// block is what is read at once: a multiple of each size that a sector has.
	block = 4096
)

// settled is a lease as sanlock takes it. Where two hosts want a lease at the same moment, the one that loses may write
// down that the other owns it. When that one lets go it does not write over this: only its own sector says so, which
// `sanlock direct dump` does not show. What cannot be read stays as it was dumped.
func (r *Reader) settled(vg string, row leaseRow) leaseRow {
	if row.delta || row.timestamp == 0 {
		return row
	}
	disk, err := os.OpenFile(r.lockVolume(vg), os.O_RDONLY|unix.O_DIRECT, 0) // another host writes it: no cache
	if err != nil {
		return row
	}
	defer func() { _ = disk.Close() }()
	buf, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned, as the disk wants it
	if err != nil {
		return row
	}
	defer func() { _ = unix.Munmap(buf) }()
	free, err := released(func(at int64) ([]byte, error) {
		_, err := disk.ReadAt(buf, row.offset+at)
		return bytes.Clone(buf), err
	}, row.owner)
	if err == nil && free {
		row.timestamp = 0
	}
	return row
}

// released reports whether the owner of a lease has let go of what another host has written. read returns a block of
// the lease at a multiple of its size. The owner's sector comes last: it is written before the lease names him.
func released(read func(at int64) ([]byte, error), owner int) (bool, error) {
	leader, err := read(0)
	if err != nil {
		return false, err
	}
	size := int64(binary.LittleEndian.Uint32(leader[atSectorSize:]))
	if binary.LittleEndian.Uint32(leader) != leaderMagic || size != 512 && size != block {
		return false, errors.New("no lease record found")
	}
	id, writer := binary.LittleEndian.Uint16(leader[atOwner:]), binary.LittleEndian.Uint16(leader[atWriter:])
	if int(id) != owner || writer == id {
		return false, nil
	}
	at := int64(owner+1) * size
	host, err := read(at / block * block)
	if err != nil {
		return false, fmt.Errorf("cannot read the sector of host_id %d: %w", owner, err)
	}
	return binary.LittleEndian.Uint32(host[at%block+atFlags:])&flagReleased != 0, nil
}
