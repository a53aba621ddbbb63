package placement

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

// callHardware answers a list of platform.Needs with Hardware.
var callHardware = api.PeerCall[[]platform.Needs, Hardware]{Path: "/v1/peer/placement/hardware"}

// Hardware is what a host offers, and what it lacks for each guest of a query.
type Hardware struct {
	Offers platform.Host `json:"offers"`
	Lacks  [][]string    `json:"lacks"`
}

// Hardware evaluates this host, even if it is drained.
func (l Local) Hardware(ctx context.Context, _ string, needs []platform.Needs) (h Hardware, err error) {
	if h.Offers, err = l.Hypervisor.Platform(ctx); err != nil {
		return h, err
	}
	lacks := l.hardwareCheck(ctx)
	for _, n := range needs {
		h.Lacks = append(h.Lacks, lacks(n))
	}
	return h, nil
}

// AskHardware asks some hosts, which may include this one, for their Hardware.
func (l Local) AskHardware(
	ctx context.Context, peers api.Caller, names []string, needs []platform.Needs,
) (hosts.Answers[Hardware], hosts.Missing) {
	return hosts.Ask(ctx, hosts.Group{Self: l.Name, Names: names}, peers, callHardware, l.Hardware, needs)
}

// Ties is the comparison of the hosts' hardware.
type Ties struct {
	Model     string   // the CPU model that all compared hosts can run; empty if there is none
	Compared  []string // hosts
	Unchecked []string
	Warnings  []string
	// Differences are those between the hosts that hinder the live migration of any guest.
	Differences []string
}

// Ties finds the guests that are defined here and that some of their allowed hosts cannot run.
func (l Local) Ties(ctx context.Context, peers api.Caller, names []string, rules func(uuid string) Rules) (t Ties) {
	defined, _ := l.Host.Definitions() //nolint:errcheck // another check reports unreadable definitions
	needs := make([]platform.Needs, len(defined))
	for i, d := range defined {
		text, _, _ := l.definition(Guest{Name: d.Name}) //nolint:errcheck // another check reports unreadable definitions
		needs[i] = platform.NeedsOf(text)
	}
	answers := map[string]Hardware{}
	var offers []platform.Host
	all, missing := l.AskHardware(ctx, peers, names, needs)
	missing.Log(ctx, "query the hardware of a host")
	for _, host := range names {
		h, answered := all.Of(host)
		if !answered || h.Offers.Type == "" || len(h.Lacks) != len(needs) {
			t.Unchecked = append(t.Unchecked, host)
			continue
		}
		answers[host] = h
		offers = append(offers, h.Offers)
		t.Compared = append(t.Compared, host)
	}
	t.Model = platform.BestModel(offers)
	t.Differences = differences(offers)
	for i, d := range defined {
		r := rules(d.UUID)
		var lacking, cpus []string
		for _, host := range slices.DeleteFunc(slices.Clone(t.Compared), func(host string) bool { return !r.Allows(host) }) {
			if cpus = append(cpus, answers[host].Offers.CPU); len(answers[host].Lacks[i]) > 0 {
				lacking = append(lacking, fmt.Sprintf("%s (%s)", host, strings.Join(answers[host].Lacks[i], "; ")))
			}
		}
		switch n := needs[i]; {
		case len(lacking) > 0:
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s cannot run on %s", d.Name, strings.Join(lacking, ", ")))
		case len(n.Devices) > 0 && len(r.Hosts) == 0 && len(cpus) > 1:
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s uses %s, which may be a different device on another host", d.Name, n.Devices[0].Name))
		case (n.Passthrough || n.HostModel) && len(slices.Compact(cpus)) > 1:
			t.Warnings = append(t.Warnings, d.Name+" takes its host's CPU, and the hosts' CPUs differ, so it cannot migrate between all of them")
		}
	}
	return t
}
