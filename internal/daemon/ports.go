package daemon

import (
	"net/netip"
	"os"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ports"
)

// ports tests the migration ports.
func (d *Daemon) ports() ports.Host {
	return ports.Host{
		Name: d.host, Root: os.DirFS(d.config.Load().Paths.Root + "/"), Peers: caller{d},
		Network: func() netip.Prefix { return d.config.Load().Migration.Network },
		Receiving: func() bool {
			return d.engine.Holds.Any(func(h model.Hold) bool { return h.Phase == model.PhaseIncoming })
		},
	}
}
