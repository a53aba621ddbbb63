package node

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/san/lunwatch"
	"virtlvm/internal/san/lvm"
)

func (n *Node) newLUNWatch() *lunwatch.Watch {
	paths := n.Config().Paths
	managed := func() []lvm.VG {
		scope := n.Engine.Scope
		return slices.DeleteFunc(slices.Clone(scope.VGs()), func(vg lvm.VG) bool { return !scope.IsManaged(vg.Name) })
	}
	return &lunwatch.Watch{VGs: managed, Members: n.LVM.Members, Root: paths.Root, Sys: paths.Sys, Uptime: n.Uptime}
}

// WatchLUNs examines the LUNs, and updates their alarms. It returns the time until the next pass.
func (n *Node) WatchLUNs(ctx context.Context) time.Duration {
	pause := n.LUNWatch.Pass(ctx)
	n.Engine.Health.Set("LUNs of this host", n.LUNWatch.Problems(n.Host)...)
	return pause
}
