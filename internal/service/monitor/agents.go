package monitor

import (
	"context"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// agentPatience exceeds the reboot of a guest.
const agentPatience = 3 * time.Minute

// agents reports the protected guests whose agent has answered before, and no longer does. Silence proves no hang, so it is
// never a reason for a restart.
type agents struct {
	Guests
	heard map[process]time.Time
}

// process is the QEMU of one run.
type process struct {
	pid   int
	start uint64
}

func (a *agents) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	guests, err := a.running()
	if err != nil {
		return nil, err
	}
	var watched []running.Guest
	for _, g := range guests {
		_, known := a.heard[process{g.PID, g.Start}]
		if e, _ := a.Registry.Lookup(g.UUID); e.Guest != nil && e.Guest.HA != nil && (known || domain.HasAgent(g.XML)) {
			watched = append(watched, g)
		}
	}
	heard := map[process]time.Time{}
	for i, excused := range env.Map(watched, func(g running.Guest) bool {
		return g.State != "running" || domain.HasAgent(g.XML) && a.Libvirt.PingAgent(ctx, g.UUID) == nil
	}) {
		g := watched[i]
		last, known := a.heard[process{g.PID, g.Start}]
		if excused || !known {
			last = a.Now()
		}
		if heard[process{g.PID, g.Start}] = last; a.Now().Sub(last) > agentPatience {
			all = append(all, alarm.SilentAgent.Raise(alarm.About{Guest: g.Name}))
		}
	}
	a.heard = heard
	return all, nil
}
