package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// On-disk lease layout, little endian. Sector 0 records the owner and the host that wrote it, and sector 1+N belongs
// to host_id N. See leader_record and paxos_dblock in sanlock's source.
const (
	leaderMagic  = 0x06152010
	atSectorSize = 12  // in sector 0: sector size in bytes, 32 bits
	atOwner      = 32  // in sector 0: the owner's host_id, 64 bits, at most 2000
	atWriter     = 176 // in sector 0: the writer's host_id, same format
	atFlags      = 52  // in a host's sector, 32 bits
	flagReleased = 1
	// block is the read size, a multiple of every sector size.
	block = 4096
)

// settled returns a lease as sanlock interprets it. When two hosts contend, the loser may record the winner as owner.
// The winner then marks its release only in its own sector, which `sanlock direct dump` does not show. If the disk is
// unreadable, the dumped row is returned unchanged.
func (r *Reader) settled(vg string, row leaseRow) leaseRow {
	if row.delta || row.timestamp == 0 {
		return row
	}
	disk, err := os.OpenFile(r.lockVolume(vg), os.O_RDONLY|unix.O_DIRECT, 0) // bypass the cache: other hosts write to it
	if err != nil {
		return row
	}
	defer func() { _ = disk.Close() }()
	buf, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned for direct I/O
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

// released reports whether the owner has released a lease that another host recorded. read returns the block at an
// aligned offset in the lease. The owner's sector is read last, because it is written before sector 0.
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
