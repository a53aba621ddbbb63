// Package overview answers the queries that combine all hosts. It keeps no state. A host that does not answer is
// reported in the result, and delays it only briefly.
package overview

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/engine/env"
)

var (
	callResources = api.PeerCall[resourcesQuery, map[string]api.GuestResources]{
		Path: "/v1/peer/overview/resources", Feature: api.FeatureLifecycle,
	}
	callBackups  = api.PeerCall[backupsQuery, []api.BackupDirectory]{Path: "/v1/peer/overview/backups", Feature: api.FeaturePolicies}
	callCommands = api.PeerCall[commandsQuery, []api.Command]{Path: "/v1/peer/overview/commands", Feature: api.FeatureLifecycle}
	callCommand  = api.PeerCall[commandQuery, api.Command]{Path: "/v1/peer/overview/command", Feature: api.FeatureLifecycle}
	callLoad     = api.PeerCall[api.None, api.HostLoad]{Path: "/v1/peer/overview/load", Feature: api.FeatureSettings}

	peerTimeout = 15 * time.Second
)

// Cluster implements server.Overview. The functions answer the routes of the same names.
type Cluster struct {
	Deps     deps.Deps
	Registry ha.Registry
	Guests   func(context.Context) (api.ClusterGuests, error)
	Volumes  func(ctx context.Context, vg string) ([]api.Volume, error)
	Groups   func() []capacity.Group // as of the last listings
	Meters   Meters
}

// PeerRoutes answers the same queries of other hosts.
func (c *Cluster) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		callResources.Handle(c.localResources),
		callBackups.Handle(c.localBackups), callCommands.Handle(c.localCommands),
		callCommand.Handle(c.localCommand), callLoad.Handle(c.localLoad),
	}
}

// Networks answers api.RouteNetworks.
func (c *Cluster) Networks(ctx context.Context) ([]string, error) {
	return provision.Networks(view.Ensure(ctx), c.Deps, c.liveHosts(ctx))
}

// liveHosts returns this host, followed by the others.
func (c *Cluster) liveHosts(ctx context.Context) []string {
	live, _, err := c.Deps.Engine.Membership(ctx)
	tolerate.Log(ctx, "list the hosts", err) // an unreadable lockspace is an alarm
	others := slices.DeleteFunc(slices.Sorted(slices.Values(live)), func(host string) bool { return host == c.Deps.Host })
	return append([]string{c.Deps.Host}, others...)
}

type reply[A any] struct {
	host   string
	answer A
	err    error
}

// handler answers a query on this host.
type handler[Q, A any] func(ctx context.Context, caller string, q Q) (A, error)

// ask sends a query to one host, which may be this one.
func ask[Q, A any](ctx context.Context, d deps.Deps, host string, call api.PeerCall[Q, A], local handler[Q, A], q Q) (r reply[A]) {
	if r.host = host; host == d.Host {
		r.answer, r.err = local(ctx, host, q)
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	r.answer, r.err = call.Do(ctx, d.Peers, host, q)
	return r
}

// askAll sends a query to several hosts in parallel.
func askAll[Q, A any](ctx context.Context, d deps.Deps, hosts []string, call api.PeerCall[Q, A], local handler[Q, A], q Q) []reply[A] {
	return env.Map(hosts, func(host string) reply[A] { return ask(ctx, d, host, call, local, q) })
}

func problem(err error) string {
	if err == nil {
		return ""
	}
	return api.OneLine(err.Error())
}
