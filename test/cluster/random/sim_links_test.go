package random

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/service/failover"
	"virtlvm/test/cluster"
)

// outages is the part of an haSim that concerns hosts which stay alive.
type outages struct {
	downSince map[*cluster.Host]time.Time // of the uplinks that are down
	// The last moments at which each host was connected, and at which it had been cut off for a minute.
	connected, cutOff map[*cluster.Host]time.Time
	requested         bool // a request has been confirmed in time
	children          map[string]command.Child
	queued            []func() // the work of the children
}

func (s *haSim) setLink(h *cluster.Host, up bool) {
	s.noteLinks()
	s.say("uplink of %s: %t", h.Name, up)
	if h.SetUplink(up); up {
		delete(s.downSince, h)
	} else if s.downSince[h].IsZero() {
		s.downSince[h] = time.Now()
	}
}

func (s *haSim) noteLinks() {
	for _, h := range s.hosts {
		switch since, down := s.downSince[h]; {
		case !down && !s.off[h]:
			s.connected[h] = time.Now()
		case down && time.Since(since) >= time.Minute:
			s.cutOff[h] = time.Now()
		}
	}
}

// justified reports whether a host may give up the guest. It can take a minute from an offer to the decision, and one to the act.
func (s *haSim) justified(h *cluster.Host) bool {
	s.noteLinks()
	better := func(other *cluster.Host) bool { return other != h && time.Since(s.connected[other]) <= 2*time.Minute }
	return s.requested || time.Since(s.cutOff[h]) <= time.Minute && slices.ContainsFunc(s.hosts, better)
}

// simCommands stands in for the commands of a host. They take effect at the next tick.
type simCommands struct {
	s *haSim
	h *cluster.Host
}

func (c simCommands) Find(_ context.Context, key string) (command.Child, error) {
	return c.s.children[key], nil
}

func (c simCommands) Ensure(_ context.Context, key string, req api.CommandRequest) (command.Child, error) {
	s, h, boot := c.s, c.h, c.h.BootID()
	var args struct {
		To    string
		Force bool
	}
	require.NoError(s.t, json.Unmarshal(req.Args, &args))
	if s.say("%s submits %s %s", h.Name, req.Kind, req.Args); !args.Force && !s.diskFailed && !s.justified(h) {
		s.bad = h.Name + " gives up the guest, although no better host exists"
	}
	s.count("automatic " + req.Kind)
	s.children[key] = command.Child{Status: command.ChildRunning}
	s.queued = append(s.queued, func() {
		switch to := s.Hosts[args.To]; {
		case s.runner() != h || h.BootID() != boot:
		case to != nil && s.Cut.Get() == nil:
			s.migrate(h, to, nil)
		case args.Force:
			require.NoError(s.t, h.Virt.Destroy(ctx, "vm1"))
		case to == nil && s.rand.IntN(4) > 0: // otherwise it ignores the request
			require.NoError(s.t, h.Virt.Shutdown(ctx, "vm1"))
		}
		if s.children[key] = (command.Child{Status: command.ChildDone}); s.runner() == h {
			s.children[key] = command.Child{Status: command.ChildFailed, Command: api.Command{Error: "it is still running"}}
		}
	})
	return s.children[key], nil
}

func (s *haSim) passFailover(d *cluster.Daemon) {
	d.Node.Failover.Commands = func(string) failover.Commands { return simCommands{s, d.Host} }
	d.Node.Failover.Pass(ctx)
}

func (s *haSim) runQueued() {
	work := s.queued
	s.queued = nil
	for _, do := range work {
		do()
		s.check()
	}
}

// changeBoard uses any host that can, and reports whether there was one.
func (s *haSim) changeBoard(change func(*failoverstate.State)) (done bool) {
	for _, h := range s.hosts {
		onDaemon(h, func(d *cluster.Daemon) {
			done = done || failoverstate.Update(ctx, d.Node.Deps().Records(), "request", []string{"vg_san"}, change) == nil
		})
	}
	return done
}

func (s *haSim) ticks(n int) {
	for range n {
		s.tick(time.Duration(5+s.rand.IntN(30)) * time.Second)
	}
}

// cutLink sometimes cuts the management network too.
func (s *haSim) cutLink(h *cluster.Host) {
	if s.setLink(h, false); s.rand.IntN(2) == 0 {
		h.Isolate()
	}
	s.ticks(s.rand.IntN(8))
}

// killSwitch cuts all uplinks, and restores those of all other hosts in a third of the schedules.
func (s *haSim) killSwitch(h *cluster.Host) {
	for _, each := range s.hosts {
		s.setLink(each, false)
	}
	s.ticks(5)
	if s.rand.IntN(3) == 0 {
		s.setLink(s.other(h), true)
	}
}

func (s *haSim) flap(h *cluster.Host) {
	for range 4 {
		s.setLink(h, false)
		s.tick(time.Duration(20+s.rand.IntN(39)) * time.Second)
		s.setLink(h, true)
	}
}

// request does what host.evacuate does, but its confirmation can be lost or late, and an old state of it can reappear.
func (s *haSim) request(h *cluster.Host) {
	e, _ := h.Node().Registry.Lookup(cluster.UUID(1))
	if !s.settled() || len(s.downSince) > 0 {
		return
	}
	guests := map[string]*failoverstate.Guest{cluster.UUID(1): {Name: "vm1", Serial: e.Guest.Run.Serial}}
	s.changeBoard(func(b *failoverstate.State) {
		b.Departures[h.Name] = &failoverstate.Departure{
			Phase: failoverstate.Asked, Request: fmt.Sprint(s.rand.Int()), Timeout: 30, Guests: guests,
		}
	})
	s.tick(time.Second)
	fate := []string{"confirmed", "confirmed", "lost", "late"}[s.rand.IntN(4)]
	s.say("the request is %s", fate)
	s.count("request " + fate)
	if s.requested = fate == "confirmed"; fate == "late" {
		time.Sleep(time.Minute)
	}
	var confirmed *failoverstate.Departure
	s.changeBoard(func(b *failoverstate.State) {
		if d := b.Departures[h.Name]; d != nil && fate != "lost" && d.Stamp != (failoverstate.Stamp{}) {
			d.Offers, confirmed = map[string][]string{"kvm-x": slices.Collect(maps.Keys(guests))}, d
		}
	})
	s.ticks(4)
	if s.requested = false; confirmed != nil && s.rand.IntN(2) == 0 {
		s.count("request repeated")
		time.Sleep(time.Minute)
		s.changeBoard(func(b *failoverstate.State) { b.Departures[h.Name] = confirmed })
	}
}

// reboot shuts a host down in order.
func (s *haSim) reboot(h *cluster.Host) {
	h.GoingDown.Store(true)
	if to := s.other(h); s.rand.IntN(2) == 0 {
		s.migrate(h, to, nil)
	}
	if s.runner() == h {
		require.NoError(s.t, h.Virt.Shutdown(ctx, "vm1"))
	}
	s.powerCut(h)
	h.GoingDown.Store(false)
}

// restore returns a drained host to service.
func (s *haSim) restore(h *cluster.Host) {
	if file := placement.MarkIn(h.Dir + "/state"); file.Drained() {
		require.NoError(s.t, file.Write(placement.Mark{}))
	}
}

// wellPlaced reports whether the guest's host has its uplink, or no host has.
func (s *haSim) wellPlaced() bool {
	_, down := s.downSince[s.runner()]
	return !down || len(s.downSince) == len(s.hosts)
}

// quiet reports whether no host is giving up the guest.
func (s *haSim) quiet() bool {
	return len(s.queued) == 0 && !slices.ContainsFunc(s.hosts, func(h *cluster.Host) bool { return h.Node().Failover.Moving(cluster.UUID(1)) })
}

// repairLinks also removes the requests, as their commands would.
func (s *haSim) repairLinks() {
	for h := range s.downSince {
		s.setLink(h, true)
	}
	for _, h := range s.hosts {
		s.restore(h)
	}
	s.changeBoard(func(b *failoverstate.State) { clear(b.Departures) })
}
