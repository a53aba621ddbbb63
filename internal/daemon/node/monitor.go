package node

import (
	"time"

	"virtlvm/internal/daemon/monitor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// GuestMonitor returns the sources of the alarms about guests.
func (n *Node) GuestMonitor() monitor.Guests {
	return monitor.Guests{
		Deps: n.Deps(), Moving: n.Failover.Moving, Registry: n.Registry, Mishaps: n.Mishaps, Problems: n.Engine.Health.Alarms,
		Libvirt:     n.Probes,
		Recent:      n.Guests.Recent,
		SnapshotAge: func() time.Duration { return n.Config().Alarms.SnapshotAge },
		Status: func(g running.Guest) (*domain.Domain, error) {
			doc, err := n.Engine.Tracker.ReadStatus(g)
			return doc.Domain, err
		},
	}
}
