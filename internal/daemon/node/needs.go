package node

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lvm"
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
		RemovedNow: func(ctx context.Context, host string) (bool, error) {
			groups, err := n.Engine.Catalog.Groups(ctx)
			return slices.ContainsFunc(groups, func(g lvm.VG) bool {
				tags, _ := model.Removals(g.Tags, host)
				return len(tags) > 0 && n.Engine.Scope.IsManaged(g.Name)
			}), err
		},
		Copied: func(ref objects.Ref, from string) {
			n.Log.Info("copied what a guest needs", "object", ref.String(), "from", from)
		},
	})
}
