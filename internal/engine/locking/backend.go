// Package locking determines which VGs are managed and which hosts hold their volumes, through one Backend per lock
// type.
package locking

import (
	"context"
	"maps"
	"sync"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lease"
)

// Backend reports the locks of the VGs of one lock type. To support another lvmlockd lock manager, implement Backend
// and add its lock type to Scope.Manages and Locks.For.
type Backend interface {
	Capabilities() Capabilities
	// Protects reports whether a volume is covered by a lock.
	Protects(model.Volume) bool
	// Hosts returns the hosts that share a VG, by host ID.
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
	// Holders returns the hosts that hold the lock of a volume.
	Holders(context.Context, model.Volume) ([]model.Holder, error)
	// Query returns the holders of volumes of one VG, by LockLV. A missing entry means unknown, never free.
	Query(ctx context.Context, vg string, vols []model.Volume, hints Hints) (map[string][]model.Holder, error)
}

// OwnerHistory is implemented by a Backend that remembers the last owner of a released lock.
type OwnerHistory interface {
	LastOwner(context.Context, model.Volume) (host string, self bool, err error)
	Tenure(context.Context, model.Volume) (lease.Tenure, error)
}

// Capabilities describes how a Backend differs from others.
type Capabilities struct {
	// Lockd is set if lvmlockd enforces the locks: the VG has a lockspace, and lvchange acquires and converts locks.
	Lockd bool
	// Retention is set if a lock can be kept without a user and released at another host's request.
	Retention bool
	// Source is where holders are read from: api.KnownLease or api.KnownPeers.
	Source string
}

// Hints let a Backend answer a query more cheaply. It may ignore them.
type Hints struct {
	Listing     bool          // a shared holder that has only just joined the lockspace may be omitted
	SharedHere  bool          // this host was just observed to share the locks
	HostsMaxAge time.Duration // host liveness may come from a cache of this age
}

// Locks reports which hosts hold a volume.
type Locks struct {
	*env.Env
	Scope        *Scope
	ClaimBackend *ClaimBackend
	Sanlock      *Sanlock
	DLM          *DLM

	lastHosts sync.Map // the latest result of Hosts, by VG
}

// For returns the backend of a VG.
func (lk *Locks) For(vg string) Backend {
	switch {
	case lk.Scope.claimed(vg):
		return lk.ClaimBackend
	case lk.Scope.lockType(vg) == model.LockDLM:
		return lk.DLM
	}
	return lk.Sanlock
}

// Source returns where the holders of a VG are read from.
func (lk *Locks) Source(vg string) string { return lk.For(vg).Capabilities().Source }

// Hosts returns the hosts that share a VG, by host ID.
func (lk *Locks) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	type key struct {
		locks *Locks
		vg    string
	}
	hosts, err := view.Read(ctx, key{lk, vg}, view.Stamp{At: lk.Uptime()}, func() (map[int]lease.Host, error) { return lk.For(vg).Hosts(ctx, vg) })
	if err == nil {
		lk.lastHosts.Store(vg, hosts)
	}
	return maps.Clone(hosts), err
}

// LastHosts returns what Hosts has last read, as the survey of the VGs does periodically. It runs no program.
func (lk *Locks) LastHosts(vg string) (hosts map[int]lease.Host, known bool) {
	last, known := lk.lastHosts.Load(vg)
	hosts, _ = last.(map[int]lease.Host)
	return maps.Clone(hosts), known
}

// Holders returns the hosts that hold the lock of a volume.
func (lk *Locks) Holders(ctx context.Context, v model.Volume) ([]model.Holder, error) {
	return lk.For(v.VG).Holders(ctx, v)
}

// HoldersAll returns the holders of volumes by LockLV, as a listing. It omits locks that cannot be read.
func (lk *Locks) HoldersAll(ctx context.Context, vg string, vols []model.Volume) (map[string][]model.Holder, error) {
	return lk.For(vg).Query(ctx, vg, vols, Hints{Listing: true})
}
