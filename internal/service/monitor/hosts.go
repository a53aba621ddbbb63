package monitor

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lease"
)

const (
	helloTimeout = 10 * time.Second
	// maxOffset is far more than time synchronization leaves, and less than what confuses schedules and notifications.
	maxOffset = 30 * time.Second
	// silencePatience exceeds the upgrade of a daemon, and the time in which sanlock notices a dead host.
	silencePatience = 100 * time.Second
)

// hosts reports what a call to each other live host reveals.
type hosts struct {
	Guests
	silent lasting // by host
}

type greeting struct {
	answered bool
	offset   time.Duration // the least by which the clocks differ
}

func (h *hosts) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	live, err := h.LiveHosts(ctx)
	if err != nil && len(live) == 0 {
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(live), func(host string) bool { return host == h.Host })
	began := h.Uptime()
	var silent []string
	for i, g := range env.Map(others, func(host string) greeting { return h.greet(ctx, host) }) {
		if !g.answered {
			silent = append(silent, others[i])
		}
		if g.offset > maxOffset {
			detail := "by about " + g.offset.Round(time.Second).String()
			all = append(all, alarm.Clocks.Raise(alarm.About{Objects: []string{h.Host, others[i]}, Detail: detail}))
		}
	}
	h.silent = h.silent.keep(began, silent...)
	for _, host := range silent {
		if h.Uptime()-h.silent[host] < silencePatience {
			continue
		}
		if guests := h.wantedOn(ctx, host); len(guests) > 0 {
			all = append(all, alarm.Unwatched.Raise(alarm.About{Host: host, Detail: "it should be running " + alarm.List(guests)}))
		}
	}
	return all, nil
}

func (h *hosts) greet(ctx context.Context, host string) greeting {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	sent := h.Now()
	hello, err := api.CallHello.Do(ctx, h.Peers, host, api.None{})
	if err != nil {
		return greeting{answered: api.Answered(err)}
	}
	return greeting{answered: true, offset: max(sent.Sub(hello.Now), hello.Now.Sub(h.Now()))}
}

// wantedOn names the registered guests that should be running on a host that renews its leases. Any other has an alarm already.
func (h *hosts) wantedOn(ctx context.Context, host string) (guests []string) {
	tables := map[string]map[int]lease.Host{}
	for _, e := range h.Registry.Entries() {
		if e.Guest == nil || e.Guest.Run.Host.Name != host {
			continue
		}
		run := e.Guest.Run
		vg := e.Volume.VG
		if _, read := tables[vg]; !read {
			var err error
			tables[vg], err = h.Registry.Hosts(ctx, vg)
			tolerate.Log(ctx, "read the hosts of a lockspace", err) // that is an alarm too
		}
		member, _ := run.Host.In(tables[vg])
		if run.Open && run.Wanted && member.State == model.HostLive {
			guests = append(guests, e.Name)
		}
	}
	return guests
}
