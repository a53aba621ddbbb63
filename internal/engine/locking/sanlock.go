package locking

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lease"
)

// Sanlock is the Backend that reads sanlock's leases from the shared storage.
type Sanlock struct {
	Leases env.Leases
}

// Capabilities implements Backend.
func (sl *Sanlock) Capabilities() Capabilities {
	return Capabilities{Lockd: true, Retention: true, Source: api.KnownLease}
}

// Protects implements Backend.
func (sl *Sanlock) Protects(v model.Volume) bool { return v.HasLock() }

// Hosts implements Backend.
func (sl *Sanlock) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	return sl.Leases.Hosts(ctx, vg)
}

// Holders implements Backend.
func (sl *Sanlock) Holders(ctx context.Context, v model.Volume) ([]model.Holder, error) {
	return sl.Leases.Holders(ctx, v.VG, v.LeaseOffset, v.LockLV)
}

// Query implements Backend.
func (sl *Sanlock) Query(ctx context.Context, vg string, vols []model.Volume, hints Hints) (map[string][]model.Holder, error) {
	offsets := make(map[string]int64, len(vols))
	for _, v := range vols {
		offsets[v.LockLV] = v.LeaseOffset
	}
	switch {
	case hints.Listing:
		return sl.Leases.List(ctx, vg, offsets)
	case hints.HostsMaxAge > 0:
		return sl.Leases.HoldersKnown(ctx, vg, offsets, hints.HostsMaxAge)
	case hints.SharedHere:
		return sl.Leases.Sharers(ctx, vg, offsets)
	}
	return sl.Leases.HoldersAll(ctx, vg, offsets)
}

// Tenure implements OwnerHistory.
func (sl *Sanlock) Tenure(ctx context.Context, v model.Volume) (lease.Tenure, error) {
	return sl.Leases.Tenure(ctx, v.VG, v.LeaseOffset, v.LockLV)
}

// LastOwner implements OwnerHistory.
func (sl *Sanlock) LastOwner(ctx context.Context, v model.Volume) (host string, self bool, err error) {
	return sl.Leases.LastOwner(ctx, v.VG, v.LeaseOffset, v.LockLV)
}
