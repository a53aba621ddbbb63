package holders

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/san/lease"
)

// Polling intervals for the lockspace members. sanlock takes at least 46 s to declare a host dead.
const (
	watchPause     = 20 * time.Second
	watchPauseBusy = 5 * time.Second // while a host is failing
)

// hostKey is a host in one lockspace.
type hostKey struct {
	vg string
	id int
}

// WatchHosts reports hosts that fail, die, leave or join, until ctx is done. It relies on sanlock's lease renewals;
// there is no separate heartbeat.
func (l *Locks) WatchHosts(ctx context.Context) {
	seen := map[hostKey]lease.Host{}
	for {
		pause := watchPause
		if l.pollHosts(ctx, seen) {
			pause = watchPauseBusy
		}
		if l.pause(ctx, task.UntilTick(ctx, pause)) != nil {
			return
		}
	}
}

// pollHosts compares the hosts with the previous poll and reports whether one is failing.
func (l *Locks) pollHosts(ctx context.Context, seen map[hostKey]lease.Host) (silent bool) {
	defer task.Begin(ctx)()
	ctx = task.TickView(ctx) // one report of sanlock lists all lockspaces
	for _, vg := range l.Scope.KnownVGs() {
		hosts, err := l.Leases.Hosts(ctx, vg)
		if err != nil {
			continue // a local problem, which status reports
		}
		for id, h := range hosts {
			if h.Self || h.State == model.HostUnknown {
				continue // sanlock has not determined its state yet
			}
			k := hostKey{vg, id}
			was, known := seen[k]
			seen[k] = h
			silent = silent || h.State == model.HostFail
			if text := change(vg, was, h, known); text != "" {
				l.Events.Event(api.EventHost, label(h), text)
			}
		}
	}
	return silent
}

// change describes a host's state change, or returns "" if there is nothing to report. Unless the host is known from
// an earlier poll, only failures are reported.
func change(vg string, was, is lease.Host, known bool) string {
	switch {
	case known && was.State == is.State && was.Gen == is.Gen:
		return ""
	case is.State == model.HostFail:
		text := fmt.Sprintf("%s has stopped renewing its leases in %s", label(is), vg)
		if is.FreeIn > 0 {
			text += fmt.Sprintf("; they expire in about %s", time.Duration(is.FreeIn)*time.Second)
		}
		return text
	case !known:
		return ""
	case is.State == model.HostDead && was.State == model.HostFail:
		return fmt.Sprintf("sanlock has declared %s dead in %s; its leases have expired", label(is), vg)
	case is.State == model.HostDead:
		return fmt.Sprintf("%s has left the lockspace of %s", label(is), vg)
	case is.State == model.HostLive && (was.State == model.HostDead || was.Gen != is.Gen):
		return fmt.Sprintf("%s has joined the lockspace of %s", label(is), vg)
	case is.State == model.HostLive && was.State == model.HostFail:
		return fmt.Sprintf("%s is renewing its leases in %s again", label(is), vg)
	}
	return ""
}

func label(h lease.Host) string {
	if h.Name == "" {
		return fmt.Sprintf("host_id %d", h.ID)
	}
	return h.Name
}
