package node

import (
	"context"
	"errors"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/trust"
	"virtlvm/internal/libvirt/pki"
)

func (n *Node) newTrust() *trust.Keeper {
	paths := n.Config().Paths
	return trust.New(trust.Options{
		Host: n.Host, Files: pki.Host{Root: paths.Root, BootID: n.BootID}, StateDir: paths.StateDir,
		Enabled: func() bool { return n.Config().Migration.TLS },
		Removed: n.Engine.Scope.Removed, Peers: n.Peers, Now: n.Now, Uptime: n.Uptime,
	})
}

// keepCertificates first creates the files, which libvirt should find when it starts. The other hosts, and those that were
// removed, are known only after the first scan.
func (n *Node) keepCertificates(ctx context.Context) {
	task.Do(ctx, func() { n.Trust.Pass(ctx, nil) })
	if n.Engine.Signals.AwaitReady(ctx) != nil {
		return
	}

	exchange := func(ctx context.Context) {
		hosts, err := n.Peers.Names(task.TickView(ctx))
		tolerate.Log(ctx, "list the hosts that need this host's certificates", err)
		n.Trust.Pass(ctx, hosts)
	}
	task.Do(ctx, func() { exchange(ctx) })
	task.Every(trust.Pause, exchange)(ctx)
}

// forgetPeer ends the trust in a removed host.
func (n *Node) forgetPeer(ctx context.Context, host string) error {
	return errors.Join(n.Trust.Refresh(), n.ForgetPeer(ctx, host))
}
