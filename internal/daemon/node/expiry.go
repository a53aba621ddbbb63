package node

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/internal/engine/activation"
)

// newTimeouts makes the host tables and the lock requests respect the watchdog timeouts of the other hosts.
func (n *Node) newTimeouts() *expiry.Timeouts {
	timeouts := &expiry.Timeouts{StateDir: n.Config().Paths.StateDir, Sanlock: n.Leases.Daemon, Hosts: n.Leases.Hosts, Peers: n.Peers}
	if err := timeouts.Load(); err != nil {
		n.Log.Warn("assuming the default watchdog timeout until the other hosts have reported theirs", "err", err)
	}
	n.Leases.WatchdogOf = timeouts.Of
	n.Engine.Executor.CheckExpiry = expiry.Guard{Timeouts: timeouts, Locks: n.Engine.Locks, Catalog: n.Engine.Catalog}.Check
	return timeouts
}

// requestLock is ha.Supervisor.RequestLock.
func (n *Node) requestLock(ctx context.Context, v model.Volume) error {
	work := activation.Owner{Key: "fencing"}
	if err := n.Engine.Commands.AcquireAll(ctx, work, []model.Volume{v}); err != nil {
		return err
	}
	return n.Engine.Commands.ReleaseHolds(ctx, work.Key)
}
