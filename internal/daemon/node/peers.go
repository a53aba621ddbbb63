package node

import (
	"context"
	"net/netip"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/command/all"
)

// caller records the contact with each host that answers.
type caller struct {
	holders.Peers
	n *Node
}

func (c caller) Call(ctx context.Context, host, path string, in, out any) error {
	err := c.Peers.Call(ctx, host, path, in, out)
	// The engine records the answer to a claim itself, together with the boot ID.
	if path != api.CallClaims.Path && (err == nil || api.Answered(err)) {
		if err := c.n.heard(ctx, host); err != nil {
			c.n.Log.Error("cannot clear the fenced status of a host that responded", "host", host, "err", err)
		}
	}
	return err
}

// heard records the contact with a host. `vg recover` must know it even when no lockspace is left.
func (n *Node) heard(ctx context.Context, host string) error {
	n.Alarms.Remember(host)
	n.History.Heard(host)
	return n.Engine.Fencing.Heard(ctx, host)
}

// PeerRoutes returns all calls that this host answers.
func (n *Node) PeerRoutes() []api.PeerRoute {
	report := func(ctx context.Context, _ string, q api.ReportRequest) (api.ReportPart, error) {
		return n.Report(ctx, q.File)
	}
	return slices.Concat(
		n.reserveForMigrations(n.Engine.PeerRoutes()), n.Registry.PeerRoutes(), n.Commands().PeerRoutes(), all.PeerRoutes(n.Deps()),
		n.Alarms.PeerRoutes(), n.Ports().PeerRoutes(), n.Overview().PeerRoutes(), n.Backups().PeerRoutes(), n.Profiles.PeerRoutes(),
		n.Needs.PeerRoutes(), n.History.PeerRoutes(),
		[]api.PeerRoute{
			api.CallHello.Handle(n.hello), api.CallGuestDirectory.Handle(n.localGuests), api.CallReport.Handle(report),
			api.CallFeature.Handle(hasFeature), n.Settings.PeerRoute(),
			n.crashes().PeerRoute(), n.Deps().Lookup().CrashAlarmRoute(), n.Failover.PeerRoute(), n.Audit.PeerRoute(),
			n.VGRecovery().PeerRoute(), n.Memory.PeerRoute(), n.Memory.RunRoute(), n.Trust.PeerRoute(),
			n.Timeouts.PeerRoute(), n.Outages.PeerRoute(), access.CallRecheck.Handle(n.consoles.Recheck),
		},
	)
}

func (n *Node) hello(context.Context, string, api.None) (api.Hello, error) {
	return api.Hello{Version: n.version(), Now: n.Now(), BootID: n.BootID, Drained: n.drained()}, nil
}

// Ports tests the migration ports.
func (n *Node) Ports() ports.Host {
	return ports.Host{
		Name: n.Host, Root: os.DirFS(n.Config().Paths.Root + "/"), Peers: n.Peers,
		Network: func() netip.Prefix { return n.Config().Migration.Network },
		Receiving: func() bool {
			return n.Engine.Holds.Any(func(h model.Hold) bool { return h.Phase == model.PhaseIncoming })
		},
	}
}

// hasFeature answers api.CallFeature.
func hasFeature(_ context.Context, _, feature string) (bool, error) {
	return slices.Contains(api.Features(), feature), nil
}
