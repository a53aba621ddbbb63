// Package ports tests the TCP connections through which QEMU migrates guests. One host directs the test, so the others need
// no SSH connections among themselves.
package ports

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/firewall"
	"virtlvm/internal/engine/env"
)

// Blocked is a destination that a source cannot reach.
type Blocked struct {
	From, To string
	// Problem and Fix are for an administrator.
	Problem, Fix string
}

// Result is the outcome of a test.
type Result struct {
	Hosts   []string
	Blocked []Blocked
	// Untested has the error of each host that could not take part.
	Untested map[string]error
}

// Test connects from each of the hosts to each other one.
func (h Host) Test(ctx context.Context, hosts []string) Result {
	r := Result{Hosts: hosts, Untested: map[string]error{}}
	type answer struct {
		offer    offer
		attempts []attempt
		err      error
	}
	var offers []offer
	for i, a := range env.Map(hosts, func(host string) (a answer) {
		a.offer, a.err = ask(ctx, h, host, callListen, listenRequest{len(hosts) - 1}, h.listen)
		return a
	}) {
		if a.err != nil {
			r.Untested[hosts[i]] = a.err
		} else {
			offers = append(offers, a.offer)
		}
	}
	others := func(own offer) []offer {
		return slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return o.Name == own.Name })
	}
	for i, a := range env.Map(offers, func(own offer) (a answer) {
		a.attempts, a.err = ask(ctx, h, own.Name, callDial, others(own), h.dial)
		return a
	}) {
		from, destinations := offers[i].Name, others(offers[i])
		if a.err != nil {
			r.Untested[from] = a.err
		}
		for j, tried := range a.attempts[:min(len(a.attempts), len(destinations))] {
			if tried.Reason != "" {
				r.Blocked = append(r.Blocked, blocked(from, destinations[j], tried))
			}
		}
	}
	return r
}

// ask calls a route of a host, which may be this one.
func ask[Q, A any](ctx context.Context, h Host, host string, call api.PeerCall[Q, A], q Q, local func(context.Context, string, Q) (A, error)) (A, error) {
	if host == h.Name {
		return local(ctx, host, q)
	}
	return call.Do(ctx, h.Peers, host, q)
}

func blocked(from string, to offer, a attempt) Blocked {
	b := Blocked{From: from, To: to.Name}
	b.Problem = fmt.Sprintf("%s cannot connect to migration port %d of %s (%s): %s", from, a.Port, to.Name, to.Address, a.Reason)
	commands := firewall.Rule{Migration: to.Migration, Source: a.Source}.Commands(to.Firewall)
	switch {
	case !a.Source.IsValid() || a.Source.IsLoopback():
		b.Fix = fmt.Sprintf("make %s lead to %s on %s, or set migration.network", to.Address, to.Name, from)
	case commands == nil:
		b.Fix = fmt.Sprintf("allow the TCP ports %d to %d from %s in the firewall of %s", to.Migration.First, to.Migration.Last, a.Source, to.Name)
	default:
		b.Fix = fmt.Sprintf("on %s, run 'virtlvm setup', or '%s'", to.Name, firewall.Line(commands...))
		if to.Firewall == firewall.Firewalld {
			b.Fix += " (with --zone, unless the default zone handles that address)"
		}
	}
	return b
}
