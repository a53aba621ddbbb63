package lease

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
)

// DefaultWatchdogTimeout is the default of sanlock's watchdog_fire_timeout in seconds, and the only value before sanlock 3.9.
const DefaultWatchdogTimeout = 60

// FireTimeout returns the seconds within which sanlock expects a watchdog to reset its host.
func (d *Daemon) FireTimeout() int { return cmp.Or(d.WatchdogTimeout, DefaultWatchdogTimeout) }

// applyWatchdogTimeouts completes FreeIn, and keeps a host failing until its watchdog has fired. sanlock adds this host's timeout
// to the other's io_timeout (calc_host_dead_seconds in timeouts.c), and so declares a host with a longer one dead too early.
// It queries sanlock only if a host is failing, or may be.
func (r *Reader) applyWatchdogTimeouts(ctx context.Context, vg string, table []hostStatus, hosts map[int]Host, self int) {
	daemon := lazy.Values(func() (Daemon, error) { return r.Daemon(ctx) })
	now := int(r.monotonic() / time.Second)
	for _, status := range table {
		h := hosts[int(status.id)]
		isFailing := h.FreeIn > 0
		if !isFailing && !h.hasTimedOut(status) {
			continue
		}
		theirs := 0
		if r.WatchdogOf != nil {
			theirs = r.WatchdogOf(vg, h)
		}
		givesUpAt := h.LastLive + deadFactor*h.IOTimeout
		if !isFailing && (theirs == 0 || now > givesUpAt+theirs) {
			continue
		}

		d, err := daemon()
		tolerate.Log(ctx, "query sanlock", err) // FreeIn then assumes the default, and the state assumes the worst
		isSlower := err != nil || theirs > d.FireTimeout()
		if !isFailing && !isSlower {
			continue
		}
		expiresAt := givesUpAt + max(theirs, d.FireTimeout())
		h.State = model.HostFail
		h.FreeIn = max(1, expiresAt-now)

		hasExpiredSinceCheck := err == nil && int(status.lastCheck) <= expiresAt && expiresAt < now
		seesStorage := now-int(status.lastCheck) <= silentFactor*hosts[self].IOTimeout // otherwise a read could hang
		if hasExpiredSinceCheck && seesStorage && r.isStillSilent(ctx, vg, status) {
			h.State = model.HostDead
			h.FreeIn = 0
		}
		hosts[h.ID] = h
	}
}

// isStillSilent reports whether the lease of a host on the disk is the one that sanlock has last seen.
//
// sanlock updates its table only when it renews its own lease, and so reports a death up to 2 x io_timeout late. For a lock request,
// it reads the owner's lease anew, and compares the present time with the expiry (paxos_lease_acquire). This is the same test.
func (r *Reader) isStillSilent(ctx context.Context, vg string, status hostStatus) bool {
	rows, err := r.hostLeases(ctx, vg)
	tolerate.Log(ctx, "read the lease of a failing host", err) // sanlock's verdict follows
	return slices.ContainsFunc(rows, func(row leaseRow) bool {
		return row.delta && row.owner == int(status.id) && row.gen == status.gen && row.timestamp == status.timestamp
	})
}

// hasTimedOut reports whether sanlock has declared a host dead because of its silence. It has then neither left nor been fenced.
func (h Host) hasTimedOut(status hostStatus) bool {
	hasLeft := status.timestamp == 0
	return h.State == model.HostDead && h.Gen == status.gen && !hasLeft && !h.NoTimeout
}
