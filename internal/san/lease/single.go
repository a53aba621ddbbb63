package lease

import (
	"context"
	"errors"

	"virtlvm/internal/base/directio"
)

// readSingle reads the lease at an offset without a program, including the sectors of all host IDs. isRead is false if sanlock's tool must
// read it, or say why it cannot be read.
func (r *Reader) readSingle(ctx context.Context, vg string, offset int64) (_ leaseRow, isRead bool, _ error) {
	row, err := withDisk(ctx, r, vg, func(ctx context.Context, disk leaseDisk) (leaseRow, error) {
		row, err := disk.wholeLease(ctx, lockspacePrefix+vg, offset)
		if err != nil {
			return leaseRow{}, errUnknownLease
		}
		return row, nil
	})
	if errors.Is(err, errNoDisk) || errors.Is(err, errUnknownLease) {
		return leaseRow{}, false, nil
	}
	return row, err == nil, err
}

// wholeLease reads a lease at once. Its sectors arrive in any order, so it fails unless the leader record is the same before and after.
func (d leaseDisk) wholeLease(ctx context.Context, lockspace string, offset int64) (row leaseRow, _ error) {
	fresh := d.lease(ctx, offset)
	l, err := readLeader(fresh)
	if err != nil {
		return row, err
	}
	hosts := make([]int, l.Hosts)
	for i := range hosts {
		hosts[i] = i + 1
	}

	err = directio.WithBuffer((len(hosts)+2)*int(l.SectorSize), func(sectors []byte) error {
		if _, err := d.file.ReadAt(sectors, offset); err != nil {
			return err
		}
		again, err := readLeader(fresh)
		if err != nil || again != l {
			return errUnknownLease
		}
		row, err = readLease(func(at int64) ([]byte, error) { return sectors[at:][:block], nil }, lockspace, hosts)
		return err
	})
	row.offset = offset
	return row, err
}
