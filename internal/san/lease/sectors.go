package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// On-disk lease layout, little endian. Sector 0 is the leader record, and sector 1+N belongs to host_id N. See
// leader.h, paxos_dblock.h and mode_block.h in sanlock's source.
const (
	leaderMagic   = 0x06152010
	leaderVersion = 0x00060004 // the newest known; the lower 16 bits are the minor version
	checksummed   = 168        // bytes at the start of the leader record

	// knownFlags of a leader record are LFL_SHORT_HOLD and the alignments. Any other may select another protocol, such as
	// the one with COMPARE AND WRITE of sanlock 5.
	knownFlags = 0x000000f1

	atFlags      = 52 // in a host's sector
	flagReleased = 1
	atMode       = 128 // in a host's sector: flags, then the generation at +8
	modeShared   = 1

	// block is the read size, a multiple of every sector size.
	block = 4096
)

// leader is the start of sector 0.
type leader struct {
	Magic, Version, Flags, SectorSize uint32
	Hosts, MaxHosts                   uint64
	Owner, Generation, LeaseVersion   uint64
	Lockspace, Resource               [48]byte
	Timestamp, _                      uint64
	Checksum, _                       uint32
	Writer                            uint64 // the host that wrote the record
}

// blockReader returns the block at an aligned offset in a lease.
type blockReader func(at int64) ([]byte, error)

// errUnknownLease means that only sanlock can interpret a lease.
var errUnknownLease = errors.New("no lease record of a known version found")

func readLeader(read blockReader) (l leader, err error) {
	b, err := read(0)
	if err != nil {
		return l, err
	}
	// sanlock's CRC-32C starts at ^1 and is not inverted at the end.
	sum := ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), b[:checksummed])
	const maxHosts = 2000
	if _, err := binary.Decode(b, binary.LittleEndian, &l); err != nil || l.Magic != leaderMagic || l.Checksum != sum ||
		l.Version>>16 != leaderVersion>>16 || l.Version > leaderVersion || l.SectorSize != 512 && l.SectorSize != block ||
		l.Hosts > maxHosts || l.Owner > l.Hosts || l.Timestamp != 0 && l.Owner == 0 || max(l.Timestamp, l.Generation) > math.MaxInt64 {
		return leader{}, errUnknownLease
	}
	if l.Flags&^knownFlags != 0 {
		return leader{}, errUnknownLease
	}
	return l, nil
}

// hostSector returns the sector of a host.
func (l leader) hostSector(read blockReader, host int) ([]byte, error) {
	at := int64(host+1) * int64(l.SectorSize)
	b, err := read(at / block * block)
	if err != nil {
		return nil, fmt.Errorf("cannot read the sector of host_id %d: %w", host, err)
	}
	return b[at%block:], nil
}

// released reports whether the owner has released a lease that another host recorded. When two hosts contend, the loser
// may record the winner as owner, and the winner then marks its release only in its own sector. That sector is written
// before the leader record, so it must be read after it.
func (l leader) released(read blockReader) (bool, error) {
	if l.Timestamp == 0 || l.Writer == l.Owner {
		return false, nil
	}
	sector, err := l.hostSector(read, int(l.Owner)) //nolint:gosec // checked by readLeader
	return err == nil && binary.LittleEndian.Uint32(sector[atFlags:])&flagReleased != 0, err
}

// readLease reads the owner of a lease, and its shared holders among some hosts.
func readLease(read blockReader, lockspace string, hosts []int) (leaseRow, error) {
	blocks := map[int64][]byte{}
	once := remembering(read, blocks)
	l, err := readLeader(once)
	if err != nil {
		return leaseRow{}, err
	}
	if name(l.Lockspace) != lockspace {
		return leaseRow{}, errUnknownLease
	}
	row := leaseRow{resource: name(l.Resource), timestamp: int64(l.Timestamp), owner: int(l.Owner), gen: int64(l.Generation)} //nolint:gosec // checked
	row.version = int64(l.LeaseVersion & math.MaxInt64)
	if free, err := l.released(read); err != nil {
		return leaseRow{}, err
	} else if free {
		row.timestamp = 0
	}
	for _, host := range hosts {
		if host < 1 || uint64(host) > l.Hosts {
			continue
		}
		sector, err := l.hostSector(once, host)
		if err != nil {
			return leaseRow{}, err
		}
		if binary.LittleEndian.Uint32(sector[atMode:])&modeShared != 0 {
			row.shared = append(row.shared, sharedRow{host, int64(binary.LittleEndian.Uint64(sector[atMode+8:]) & math.MaxInt64)})
		}
	}
	if len(blocks) == 1 { // with 512-byte sectors, the first block includes six hosts
		return row, nil
	}
	// A conversion to exclusive mode between the reads would make the lease appear free.
	if again, err := readLeader(read); err != nil || again != l {
		return leaseRow{}, errors.Join(err, errUnknownLease)
	}
	return row, nil
}

func name(field [48]byte) string {
	text, _, _ := bytes.Cut(field[:], []byte{0})
	return string(text)
}

// remembering reads each block only once, and keeps it in blocks.
func remembering(read blockReader, blocks map[int64][]byte) blockReader {
	return func(at int64) (b []byte, err error) {
		if b = blocks[at]; b == nil {
			b, err = read(at)
			blocks[at] = b
		}
		return b, err
	}
}
