package node

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/service/expire"
)

func (n *Node) clock() clocks.Guard {
	peers := clocks.Peers{Host: n.Host, Cluster: n.Engine.Cluster, Caller: n.Peers, Now: n.Now}
	return clocks.Guard{
		Host: n.Host, BootID: n.BootID, StateDir: n.Config().Paths.StateDir, Now: n.Now, Uptime: n.Uptime, Offsets: peers.Offsets,
	}
}

// Expirer returns a new one, which deletes expired snapshots and backups.
func (n *Node) Expirer() *expire.Expirer {
	d := n.Deps()
	snapshots := expire.Snapshots{
		Host: n.Host, Records: d.Records(), Tagged: d.Engine.CachedTagged, Definitions: d.Definitions, Guests: n.ClusterGuests,
	}
	ofDeleted := expire.Backups{
		Host: n.Host, Store: d.Policies(), LiveHosts: n.LiveHosts,
		Defines: func(uuid string) (bool, error) {
			defined, err := d.Local().Definition("", uuid)
			return defined != nil && n.Registry.CheckNotDeleted(uuid) == nil, err
		},
		Cancel:   func(ctx context.Context, uuid string) { backups.CancelDeletion(ctx, d, uuid) },
		Commands: func(ctx context.Context) []api.HostCommands { return n.Overview().Commands(ctx, 1, true) },
	}
	return &expire.Expirer{
		Clock: d.Clock, Health: n.Engine.Health, Commands: func() command.Submitter { return n.Commands() },
		Sources: []expire.Source{snapshots.Find, ofDeleted.Find},
	}
}
