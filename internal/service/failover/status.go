package failover

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// shutdownDir exists while virtlvm-shutdown.service is active.
const shutdownDir = "/run/virtlvm-shutdown"

// pingTimeout lets an idle libvirt start, and ends before the call of another host does.
const pingTimeout = 8 * time.Second

var callStatus = api.PeerCall[api.None, api.HAHost]{Path: "/v1/peer/failover"}

// PeerRoute returns the route through which other hosts ask for this one's part of the Status.
func (h Local) PeerRoute() api.PeerRoute {
	return callStatus.Handle(h.answerStatus)
}

func (h Local) answerStatus(ctx context.Context, _ string, _ api.None) (api.HAHost, error) {
	return h.describe(ctx), nil
}

func (h Local) describe(ctx context.Context) api.HAHost {
	k := h.Ports()
	_, err := os.Stat(k.Root + shutdownDir)
	s := api.HAHost{Host: h.Host, State: api.HAHostReady, MigratesAtShutdown: err == nil}
	asking, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if err := h.Ping(asking); err != nil && api.KindOf(err) != api.KindBusy {
		s = api.HAHost{Host: h.Host, State: api.HAHostDegraded, Detail: err.Error()}
	}
	if degraded := k.LUNWatch.Degraded(); len(degraded) > 0 && s.State == api.HAHostReady {
		s.State = api.HAHostDegraded
		s.Detail = degraded[0].String()
	}
	links := map[domain.Link]bool{}
	for _, e := range k.Registry.Entries() {
		if e.Guest == nil || e.Guest.HA == nil {
			continue
		}
		if dom, err := domain.ParseCached([]byte(e.Guest.Definition.XML)); err == nil { // an alarm reports that
			for _, l := range dom.Links {
				links[l] = true
			}
		}
	}
	s.NoUplink = slices.Sorted(slices.Values(k.Uplinks.Down(ctx, slices.Collect(maps.Keys(links)))))
	if mark, _ := k.Placement.Mark.Read(); mark.Return != "" { //nolint:errcheck // placement reports an error
		for _, g := range mark.Guests {
			s.Returning = append(s.Returning, g.Name)
		}
	}
	return s
}

// Status answers api.RouteHA.
func (h Local) Status(ctx context.Context) (api.HAStatus, error) {
	k := h.Ports()
	b, err := failoverstate.Read(ctx, k.Records)
	if err != nil {
		return api.HAStatus{}, err
	}
	live, unread := k.Engine.LiveHosts(ctx)
	tolerate.Log(ctx, "list the hosts", unread) // 'virtlvm host list' reports that
	group := hosts.Group{Self: h.Host, Names: api.SortedSet(append(live, h.Host))}
	answers, missing := hosts.Ask(ctx, group, k.Peers, callStatus, h.answerStatus, api.None{})
	missing.Log(ctx, "ask a host about its failover")

	forecast := ha.Foresee(placement.MayRepeat(ctx), k.Registry, k.Survey)
	status := api.HAStatus{NetworkFailover: b.Network}
	for _, host := range group.Names {
		s, answered := answers.Of(host)
		if !answered {
			s = api.HAHost{Host: host, State: api.HAHostUnreachable, Detail: h.whySilent(ctx, host)}
		}
		addForecast(&s, forecast)
		if d := b.Departures[host]; d != nil && d.Phase != failoverstate.Ended {
			describeDeparture(&s, d)
		}
		status.Hosts = append(status.Hosts, s)
	}
	return status, nil
}

// addForecast lets a host stay "ready" only if it could restart the guests of the others, and they could restart its own.
func addForecast(s *api.HAHost, forecast ha.Forecast) {
	var reasons []string
	s.Takeover, reasons = forecast.Takeover(s.Host)
	if s.State != api.HAHostReady {
		return
	}
	if obstacles := forecast.Obstacles[s.Host]; len(obstacles) > 0 {
		s.State = api.HAHostDegraded
		s.Detail = "it " + strings.Join(obstacles, "; it ")
		return
	}
	if len(reasons) == 0 {
		return
	}

	s.State = api.HAHostUnprotected
	if s.Takeover == api.Unknown {
		s.State = api.Unknown
	}
	s.Detail = "if it fails, " + reasons[0]
	if len(reasons) > 1 {
		s.Detail += "; for its other guests, see " + api.Advise("virtlvm host show %s", s.Host).String()
	}
}

// whySilent tells a host that has lost only the network from one that is failing.
func (h Local) whySilent(ctx context.Context, host string) string {
	hosts, err := h.Ports().Engine.Hosts(ctx)
	if err != nil {
		return "its leases cannot be read; see 'virtlvm host list'"
	}
	for _, member := range hosts[host] {
		if member.State != model.HostLive {
			return "it has stopped renewing its leases"
		}
	}
	return "its leases are still valid; if it is up, restart its guests elsewhere with " +
		api.Advise("virtlvm host drain %s --restart", host).String()
}

func describeDeparture(s *api.HAHost, d *failoverstate.Departure) {
	for _, g := range d.Guests {
		s.Leaving = append(s.Leaving, g.Name)
		for _, l := range g.Links {
			s.NoUplink = append(s.NoUplink, l.String())
		}
	}
	slices.Sort(s.Leaving)
	s.NoUplink = slices.Compact(slices.Sorted(slices.Values(s.NoUplink)))
	switch {
	case d.Phase == failoverstate.Begun:
		s.Detail = "it is giving up guests"
	case d.Request != "":
		s.Detail = "it has been asked to give up its guests"
	default:
		s.Detail = "it waits for a host that has room for its guests and a working uplink"
	}
}
