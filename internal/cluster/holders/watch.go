package holders

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/san/lease"
)

// Polling intervals for the lockspace members. sanlock takes at least 46 s to declare a host dead.
const (
	watchPause     = 20 * time.Second
	watchPauseBusy = 5 * time.Second // while a host is failing
)

// Observer takes the members of each lockspace that could be read, by VG.
type Observer func(context.Context, map[string][]lease.Host)

// WatchHosts returns a task that polls the hosts of the lockspaces. It relies on sanlock's lease renewals; there is no separate
// heartbeat.
func (l *Locks) WatchHosts(observe Observer) func(context.Context) {
	return func(ctx context.Context) {
		for {
			pause := watchPause
			if l.pollHosts(ctx, observe) {
				pause = watchPauseBusy
			}
			if l.pause(ctx, task.UntilTick(ctx, pause)) != nil {
				return
			}
		}
	}
}

// pollHosts reports whether a host is failing. It omits those that were removed or have no name, and the VGs without lvmlockd.
func (l *Locks) pollHosts(ctx context.Context, observe Observer) (isFailing bool) {
	defer task.Begin(ctx)()
	shared := task.TickView(ctx) // one report of sanlock lists all lockspaces
	tables := map[string][]lease.Host{}
	for _, vg := range l.Scope.KnownVGs() {
		if l.Scope.Members(vg) != nil {
			continue
		}
		hosts, err := l.Leases.Hosts(shared, vg)
		if err != nil {
			continue // a local problem, which status reports
		}
		tables[vg] = currentMembers(hosts, func(h lease.Host) bool { return l.Scope.Retired(vg, h) })
		for _, h := range tables[vg] {
			isFailing = isFailing || (h.State == model.HostFail && !h.Self)
		}
	}
	observe(ctx, tables)
	return isFailing
}

// currentMembers returns one entry for each name. A host whose ID has changed leaves a dead one behind.
func currentMembers(hosts map[int]lease.Host, isRetired func(lease.Host) bool) []lease.Host {
	byName := map[string]lease.Host{}
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[id]
		other, isListed := byName[h.Name]
		isCurrent := !isListed || (!other.Self && other.State != model.HostLive && h.State != model.HostDead)
		if h.Self || (h.Name != "" && isCurrent && !isRetired(h)) {
			byName[h.Name] = h
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b lease.Host) int { return a.ID - b.ID })
}
