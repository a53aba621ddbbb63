package node

import (
	"context"

	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

// newNeeds precedes the registry, which wakes it.
func (n *Node) newNeeds() *needs.Keeper {
	paths := n.Config().Paths
	return needs.New(needs.Options{
		Host: n.Host, Files: objects.Files(paths.Root), StateDir: paths.StateDir, Libvirt: n.Objects, Peers: n.Peers, Uptime: n.Uptime,
		Entries:  func() []registration.Entry { return n.Registry.Entries() },
		Discover: func(ctx context.Context) error { return n.Registry.Discover(ctx) },
		Hosts:    func(ctx context.Context) hosts.Group { return hosts.All(ctx, n.Engine.Cluster, n.Host) },
		Removed:  n.Engine.Scope.Removed,
		Copied: func(ref objects.Ref, from string) {
			n.Log.Info("copied what a guest needs", "object", ref.String(), "from", from)
		},
	})
}
