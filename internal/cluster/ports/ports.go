// Package ports tests the TCP connections through which QEMU migrates guests. One host directs the test, so the others need
// no SSH connections among themselves.
package ports

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/firewall"
	"virtlvm/internal/peer/hosts"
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
func (h Host) Test(ctx context.Context, names []string) Result {
	offers, deaf := hosts.Ask(ctx, hosts.Group{Self: h.Name, Names: names}, h.Peers, callListen, h.listen, listenRequest{len(names) - 1})
	destinationsOf := func(host string) []listeners {
		return slices.DeleteFunc(offers.Values(), func(o listeners) bool { return o.Name == host })
	}
	attempts, mute := hosts.Each(ctx, hosts.Group{Names: offers.Hosts()}, func(ctx context.Context, host string) ([]attempt, error) {
		if host == h.Name {
			return h.dial(ctx, host, destinationsOf(host))
		}
		return callDial.Do(ctx, h.Peers, host, destinationsOf(host))
	})

	r := Result{Hosts: names, Untested: append(deaf, mute...).ByHost()}
	for _, from := range attempts {
		destinations := destinationsOf(from.Host)
		for i, tried := range from.Value[:min(len(from.Value), len(destinations))] {
			if tried.Reason != "" {
				r.Blocked = append(r.Blocked, blocked(from.Host, destinations[i], tried))
			}
		}
	}
	return r
}

func blocked(from string, to listeners, a attempt) Blocked {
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
