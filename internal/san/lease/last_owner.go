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
	tenure, err := r.Tenure(ctx, vg, offset, lvUUID)
	return tenure.Host, tenure.Self, err
}

// Tenure is the latest acquisition of a lease.
type Tenure struct {
	// Host and Self are the results of LastOwner.
	Host string
	Self bool
	// Held is set while that host has the lease exclusively.
	Held bool
	// Version rises with each acquisition, by any host.
	Version int64
}

// Tenure is LastOwner with the state of the lease, from one read.
func (r *Reader) Tenure(ctx context.Context, vg string, offset int64, lvUUID string) (Tenure, error) {
	row, err := r.owner(ctx, vg, offset, lvUUID)
	if err != nil || row.owner == 0 {
		return Tenure{Self: err == nil, Version: row.version}, err
	}
	r.mu.Lock()
	h := r.known[vg].hosts[row.owner]
	r.mu.Unlock()
	// A host ID passes to another host only with a new generation.
	if h.Name == "" || h.Gen < row.gen {
		hosts, err := r.hosts(ctx, vg)
		if err != nil {
			return Tenure{}, err
		}
		h = hosts[row.owner]
	}
	host := cmp.Or(h.Name, fmt.Sprintf("the host with host_id %d", row.owner))
	return Tenure{Host: host, Self: h.Self, Held: row.timestamp != 0, Version: row.version}, nil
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
