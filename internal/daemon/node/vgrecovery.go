package node

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/service/vgrecovery"
)

// VGRecovery returns the service behind `virtlvm vg recover`.
func (n *Node) VGRecovery() vgrecovery.Service {
	paths := n.Config().Paths
	return vgrecovery.Service{
		Host: n.Host, Root: paths.Root, Dir: model.DirMetadata.Path(paths.StateDir), Runner: n.Runner, Peers: n.Peers,
		Others: n.otherHosts, Lockspaces: n.Leases.Lockspaces, Guests: n.guestsIn,
	}
}

// otherHosts includes those that were last known, for the time when no lockspace can be read.
func (n *Node) otherHosts(ctx context.Context) []string {
	peers, err := n.Peers.Names(ctx)
	tolerate.Log(ctx, "list the hosts", err)
	return slices.Compact(slices.Sorted(slices.Values(append(peers, n.Alarms.Known()...))))
}

// guestsIn returns the guests that use volumes of a VG on this host.
func (n *Node) guestsIn(vg string) (names []string) {
	isUsed := func(h model.Hold) bool {
		return h.VG() == vg && h.Guest != "" && h.Owner != model.OwnerRetained && h.Phase != model.PhaseEnding
	}
	for _, h := range n.Engine.Holds.Where(isUsed) {
		names = append(names, h.Guest)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
