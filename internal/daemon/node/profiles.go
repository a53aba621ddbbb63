package node

import (
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/libvirt/platform"
)

func (n *Node) storedProfiles() profile.Store { return profile.In(n.Config().Paths.StateDir) }

// newProfiles returns what tells the other hosts about this one, and this one about them.
func (n *Node) newProfiles() *profile.Exchange {
	paths := n.Config().Paths
	exchange := &profile.Exchange{
		Host: n.Host, Store: n.storedProfiles(), Peers: n.Peers, Uptime: n.Uptime, LiveHosts: n.Engine.Cluster.LiveHosts,
		Local: profile.Local{
			Root:        paths.Root,
			Paths:       []string{paths.Definitions, paths.ManagedSave, model.FileBackupDirs.Path(paths.StateDir)},
			Definitions: paths.Definitions,
			Copies:      func() ([]lookup.Copy, error) { return n.Deps().Local().Copies(lookup.Query{}) },
			BackupDirs:  func() ([]string, error) { return n.Deps().RecentBackupDirs().List() },
			Registered:  n.registeredGuests,
			Watchdog:    n.Timeouts.Published,
			QEMU:        func() platform.QEMU { return n.parsed.QEMUOf(n.Host) },
		},
		Renew: n.Timeouts.Renew,
		Received: func(host string, p profile.Profile) {
			n.Timeouts.Learn(host, p.Watchdog)
			n.parsed.LearnQEMU(host, p.QEMU)
		},
	}
	n.Timeouts.Fetch = exchange.Fetch
	if err := exchange.Load(); err != nil {
		n.Log.Warn("cannot read the profiles of the other hosts, which will send them again", "err", err)
	}
	return exchange
}

// registeredGuests returns the UUIDs of the guests whose records this host knows.
func (n *Node) registeredGuests() map[string]bool {
	registered := map[string]bool{}
	for _, entry := range n.Registry.Entries() {
		registered[entry.UUID] = entry.Guest != nil
	}
	return registered
}
