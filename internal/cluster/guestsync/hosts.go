package guestsync

import (
	"context"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/san/lease"
)

// recent is the age up to which a start trusts the host table and the watchdog's state, to save their queries. The
// next scan corrects the record if they have changed.
const recent = 90 * time.Second

// recordEngine selects the components that implement record.Engine.
type recordEngine struct {
	*inventory.Catalog
	*activation.Commands
	*volume.Editor
}

// hostTables caches what sanlock knows about the hosts.
type hostTables struct {
	engine   *engine.Engine
	watchdog func(context.Context) error

	mu     sync.Mutex
	tables map[string]cached[map[int]lease.Host] // by VG
	armed  cached[bool]
}

// cached is a value with the time at which it was read.
type cached[T any] struct {
	value T
	at    time.Duration // uptime; 0 if never read
}

// within reports whether the value was read less than age ago.
func (c cached[T]) within(age, now time.Duration) bool { return c.at > 0 && now-c.at < age }

// table returns the hosts of a lockspace, read at most age ago.
func (h *hostTables) table(ctx context.Context, vg string, age time.Duration) (map[int]lease.Host, error) {
	h.mu.Lock()
	known := h.tables[vg]
	h.mu.Unlock()
	if known.within(age, h.engine.Uptime()) {
		return known.value, nil
	}

	table, err := h.engine.Locks.Hosts(ctx, vg)

	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		delete(h.tables, vg)
		return nil, err
	}
	if h.tables == nil {
		h.tables = map[string]cached[map[int]lease.Host]{}
	}
	h.tables[vg] = cached[map[int]lease.Host]{value: table, at: h.engine.Uptime()}
	return table, nil
}

// hasWatchdog reports whether this host has a watchdog, checked at most age ago.
func (h *hostTables) hasWatchdog(ctx context.Context, age time.Duration) bool {
	h.mu.Lock()
	known := h.armed
	h.mu.Unlock()
	if known.within(age, h.engine.Uptime()) {
		return known.value
	}

	armed := h.watchdog(ctx) == nil

	h.mu.Lock()
	defer h.mu.Unlock()
	h.armed = cached[bool]{value: armed, at: h.engine.Uptime()}
	return armed
}

// self describes this host for a run. With an error, the description lacks only the ID and the generation.
func (h *hostTables) self(ctx context.Context, vg string) (registration.Host, error) {
	self := registration.Host{Name: h.engine.Host, Boot: h.engine.BootID, Watchdog: h.hasWatchdog(ctx, recent)}
	table, err := h.table(ctx, vg, recent)
	if err != nil {
		return self, err
	}

	for _, host := range table {
		if host.Self {
			self.ID = host.ID
			self.Generation = host.Gen
		}
	}
	return self, nil
}

// others returns the other hosts that renew their leases, or may do so.
func (h *hostTables) others(ctx context.Context, vg string, age time.Duration) []string {
	table, err := h.table(ctx, vg, age)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // without the storage, nothing can be stored or started
	return statesync.RenewingOthers(table)
}

// Hosts reads the host table of a VG's lockspace.
func (r *Registry) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	return r.hosts.table(ctx, vg, 0)
}

// Rejoin starts a lockspace again that was dropped when this host lost the storage.
func (r *Registry) Rejoin(ctx context.Context, vg string) error {
	r.Reserve(ctx)
	return r.engine.Lockspaces.Rejoin(ctx, vg)
}

// otherHosts returns the other live hosts of some VGs or of all, as far as they are known.
func (r *Registry) otherHosts(ctx context.Context, vgs ...string) []string {
	live, err := r.engine.Cluster.LiveHosts(ctx, vgs...)
	tolerate.Log(ctx, "list the hosts", err)
	return slices.DeleteFunc(live, func(host string) bool { return host == r.engine.Host })
}
