package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// LastOwner returns the most recent exclusive or shared holder of a volume, which may still hold it. sanlock keeps
// this information in a free lease. self is set if it was this host or there was none.
//
// Every guest start asks for it, so it normally runs no program.
func (r *Reader) LastOwner(ctx context.Context, vg string, offset int64, lvUUID string) (host string, self bool, err error) {
	row, err := r.owner(ctx, vg, offset, lvUUID)
	if err != nil || row.owner == 0 {
		return "", err == nil, err
	}
	r.mu.Lock()
	h := r.known[vg].hosts[row.owner]
	r.mu.Unlock()
	// A host ID passes to another host only with a new generation.
	if h.Name == "" || h.Gen < row.gen {
		hosts, err := r.hosts(ctx, vg)
		if err != nil {
			return "", false, err
		}
		h = hosts[row.owner]
	}
	return cmp.Or(h.Name, fmt.Sprintf("the host with host_id %d", row.owner)), h.Self, nil
}

// owner reads a lease without its shared holders. It leaves a lease that it cannot interpret to sanlock's tool.
func (r *Reader) owner(ctx context.Context, vg string, offset int64, lvUUID string) (leaseRow, error) {
	row, err := withDisk(ctx, r, vg, func(ctx context.Context, disk leaseDisk) (leaseRow, error) {
		row, err := readLease(disk.lease(ctx, offset), lockspacePrefix+vg, nil)
		if err != nil || row.resource != lvUUID {
			return leaseRow{}, errUnknownLease
		}
		return row, nil
	})
	if errors.Is(err, errNoDisk) || errors.Is(err, errUnknownLease) {
		return r.lease(ctx, vg, offset, lvUUID)
	}
	return row, err
}
