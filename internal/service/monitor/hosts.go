package monitor

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// silencePatience exceeds the upgrade of a daemon, and the time in which sanlock notices a dead host.
const silencePatience = 100 * time.Second

// otherHosts reports what a call to each other live host reveals.
type otherHosts struct {
	Guests
	silent lasting // by host
}

func (h *otherHosts) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	live, err := h.LiveHosts(ctx)
	if err != nil && len(live) == 0 {
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(live), func(host string) bool { return host == h.Host })
	began := h.Uptime()
	offsets, missing := h.Outages.Round(ctx, others)
	for _, offset := range offsets {
		if offset.Value > clocks.MaxOffset {
			detail := "by about " + offset.Value.Round(time.Second).String()
			all = append(all, alarm.Clocks.Raise(alarm.About{Objects: []string{h.Host, offset.Host}, Detail: detail}))
		}
	}
	silent := slices.DeleteFunc(missing, func(m hosts.Failure) bool { return api.Answered(m.Err) }).Hosts()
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

// wantedOn names the registered guests that should be running on a host that renews its leases. Any other has an alarm already.
func (h *otherHosts) wantedOn(ctx context.Context, host string) (guests []string) {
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
