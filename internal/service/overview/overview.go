// Package overview answers the queries that combine all hosts. It stores nothing. A host that does not answer is
// reported in the result, and delays it only briefly.
package overview

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/memo"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

var (
	callResources = api.PeerCall[resourcesQuery, map[string]api.GuestResources]{Path: "/v1/peer/overview/resources"}
	callBackups   = api.PeerCall[backupsQuery, []api.BackupDirectory]{Path: "/v1/peer/overview/backups"}
	callCommands  = api.PeerCall[commandsQuery, []api.Command]{Path: "/v1/peer/overview/commands"}
	callCommand   = api.PeerCall[commandQuery, api.Command]{Path: "/v1/peer/overview/command"}
	callLoad      = api.PeerCall[api.None, api.HostLoad]{Path: "/v1/peer/overview/load"}

	peerTimeout = 15 * time.Second
)

// Volumes is the part of status.Reporter that lists volumes.
type Volumes interface {
	Volumes(ctx context.Context, vg string) ([]api.Volume, error)
	BriefVolumes(ctx context.Context, vg, uuid string) ([]api.Volume, error)
	DriveVolumes(ctx context.Context, drives []api.GuestDrive) (map[string]api.Volume, error)
}

// Cluster implements server.Overview. The functions answer the routes of the same names.
type Cluster struct {
	Ports
	Registry Registry
	Guests   func(context.Context) (api.ClusterGuests, error)
	Volumes  Volumes
	Groups   func() []capacity.Group // as of the last listings
	Meters   Meters
	// Started, if set, returns when a guest that runs here was started on whichever host, or the zero time.
	Started func(running.Guest) time.Time

	failed sync.Map // has the time of the last query for the load of each host, if it has failed

	comparisons memo.Cache[comparison] // by status file and definition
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
	return c.NetworksOn(view.Ensure(ctx), c.liveHosts(ctx).Names)
}

// liveHosts returns this host, followed by the others.
func (c *Cluster) liveHosts(ctx context.Context) hosts.Group {
	all := hosts.All(ctx, c.Engine, c.Host)
	tolerate.Log(ctx, "list the hosts", all.Unlisted) // an unreadable lockspace is an alarm
	return c.group(all.Names)
}

func (c *Cluster) group(names []string) hosts.Group {
	return hosts.Group{Self: c.Host, Names: names, Timeout: peerTimeout}
}

func problem(err error) string {
	if err == nil {
		return ""
	}
	return api.OneLine(err.Error())
}
