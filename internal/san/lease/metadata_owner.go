package lease

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The lease of a VG's metadata, and its position among the leases; see lvmlockd-sanlock.c.
const (
	metadataResource = "VGLK"
	metadataPosition = 66
)

// leaseSizes returns the sizes that a lease can have, the most common first. They depend on the sector size and on lvm.conf.
func leaseSizes() []int64 { return []int64{leaseSize, 8 * leaseSize, 2 * leaseSize, 4 * leaseSize} }

// MetadataIsOwned reports whether a host owns the lease of a VG exclusively, as it does for the whole of a change, and briefly
// to acquire it in shared mode. A failed host remains the owner until another acquires the lease. read reads the lease volume.
func MetadataIsOwned(vg string, read func(offset, length int64) ([]byte, error)) (bool, error) {
	first, err := read(0, block)
	if err != nil {
		return false, err
	}
	for _, size := range possibleSizes(first) {
		lease := func(at int64) ([]byte, error) { return read(metadataPosition*size+at, block) }
		l, err := readLeader(lease)
		if errors.Is(err, errUnknownLease) {
			continue
		}
		if err != nil {
			return false, err
		}
		if name(l.Resource) != metadataResource || name(l.Lockspace) != lockspacePrefix+vg {
			continue
		}
		released, err := l.released(lease)
		return l.Timestamp != 0 && !released, err
	}
	return false, fmt.Errorf("cannot find the lease of %s: %w", vg, errUnknownLease)
}

// possibleSizes takes the size of the leases from the first record of the lockspace, if that states it. Where a lease of
// another size would be, the volume can still have one of a former VG, which is free for ever.
func possibleSizes(first []byte) []int64 {
	const (
		atOptions = 8
		align1MiB = 0x10 // LFL_ALIGN_1M; the next three bits stand for 2, 4 and 8 MiB
	)
	if binary.LittleEndian.Uint32(first) != hostMagic {
		return leaseSizes()
	}
	switch mebibytes := int64(binary.LittleEndian.Uint32(first[atOptions:]) / align1MiB % 16); mebibytes {
	case 1, 2, 4, 8:
		return []int64{mebibytes * leaseSize}
	}
	return leaseSizes()
}
