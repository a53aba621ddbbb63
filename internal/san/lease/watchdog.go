package lease

import (
	"cmp"
	"context"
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
func (r *Reader) applyWatchdogTimeouts(ctx context.Context, vg string, table []hostStatus, hosts map[int]Host) {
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
		if isFailing || isSlower {
			h.State = model.HostFail
			h.FreeIn = max(1, givesUpAt+max(theirs, d.FireTimeout())-now)
			hosts[h.ID] = h
		}
	}
}

// hasTimedOut reports whether sanlock has declared a host dead because of its silence. It has then neither left nor been fenced.
func (h Host) hasTimedOut(status hostStatus) bool {
	hasLeft := status.timestamp == 0
	return h.State == model.HostDead && h.Gen == status.gen && !hasLeft && !h.NoTimeout
}
