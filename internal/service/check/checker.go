package check

import (
	"context"
	"net/http"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/version"
	"virtlvm/internal/peer/hosts"
)

// hostTime is the timeout for a remote host's checks. Several LVM commands in sequence may each hang
// for 40 s.
const hostTime = 90 * time.Second

// Caller sends requests to other hosts.
type Caller interface {
	Do(ctx context.Context, name, method, path string, in, out any) error
	Group(names []string) hosts.Group
}

// Checker runs the checks of one host. Safe for concurrent use: one run at a time, since
// each starts a dozen programs.
type Checker struct {
	sources Sources
	calls   Caller
	turn    chan struct{}
}

// New returns a Checker. calls may be nil if virtlvmd is not running.
func New(s Sources, calls Caller) *Checker {
	return &Checker{s, calls, make(chan struct{}, 1)}
}

// Check checks this host.
func (c *Checker) Check(ctx context.Context) (api.CheckReport, error) {
	return c.report(ctx, peersAsked{all: true})
}

// CheckFor checks this host for a peer and probes only that peer. If all hosts probed each other at
// once, their SSH servers would reject some connections.
func (c *Checker) CheckFor(ctx context.Context, peer string) (api.CheckReport, error) {
	return c.report(ctx, peersAsked{only: peer})
}

func (c *Checker) report(ctx context.Context, ask peersAsked) (api.CheckReport, error) {
	f, err := c.facts(ctx, ask)
	if err != nil {
		return api.CheckReport{}, err
	}
	return api.CheckReport{Host: f.Host, HostID: f.hostID(), Version: version.Version, Alone: f.Alone, Results: Run(f)}, nil
}

func (c *Checker) facts(ctx context.Context, ask peersAsked) (*Facts, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, api.NewError(api.KindUnknown, "timed out waiting for another check to finish; try again")
	}
	return c.sources.gather(ctx, ask), nil
}

// Cluster checks all hosts concurrently and lists this one first. An unreachable host gets a failed
// report.
func (c *Checker) Cluster(ctx context.Context) ([]api.CheckReport, error) {
	// The local report covers an incomplete peer list.
	peers, unread := c.sources.Peers.List(ctx)
	tolerate.Log(ctx, "list the hosts", unread)
	self := c.sources.Host
	names := []string{self}
	for _, p := range peers {
		names = append(names, p.Name)
	}
	group := c.calls.Group(names)
	group.Self = self
	group.Timeout = hostTime
	answers, missing := hosts.Each(ctx, group, func(ctx context.Context, name string) (r api.CheckReport, _ error) {
		if name == self {
			return c.Check(ctx)
		}
		err := c.calls.Do(ctx, name, http.MethodGet, api.RoutePeerCheck, nil, &r)
		r.Host = name // ignore the name that the peer reports
		return r, err
	})
	if err := missing.Of(self); err != nil {
		return nil, err
	}

	var reports []api.CheckReport
	for _, name := range names {
		report, answered := answers.Of(name)
		if !answered {
			report = Silent(name, missing.Of(name))
		}
		reports = append(reports, report)
	}
	Compare(reports)
	if c.sources.Ports != nil && len(answers) > 1 {
		addPorts(reports, c.sources.Ports(ctx, answers.Hosts()))
	}
	return reports, nil
}

// Fix runs a repair if it is still needed, and verifies the result.
func (c *Checker) Fix(ctx context.Context, id, by string) (api.Command, error) {
	f, err := c.facts(ctx, peersAsked{})
	if err != nil {
		return api.Command{}, err
	}
	r, needed := find(f, id)
	if !needed {
		return api.Command{}, api.Errorf(api.KindNotFound, "repair %q is not currently needed; see 'virtlvm check'", id)
	}
	return c.sources.Engine.Repair(ctx, r.Repair, by, func(ctx context.Context) error {
		f, err := c.facts(ctx, peersAsked{})
		if err != nil {
			return err
		}
		if _, still := find(f, id); still {
			return api.NewError(api.KindLocking, "the repair command succeeded, but the problem persists")
		}
		return nil
	})
}
