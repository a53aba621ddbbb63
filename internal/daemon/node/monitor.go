package node

import (
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/service/crash"
	"virtlvm/internal/service/monitor"
)

// GuestMonitor returns the sources of the alarms about guests.
func (n *Node) GuestMonitor() monitor.Guests {
	return monitor.Guests{
		Deps: n.Deps(), Moving: n.Failover.Moving, Registry: n.Registry, Mishaps: n.Mishaps, Problems: n.Engine.Health.Alarms,
		Libvirt:     n.Probes,
		Outages:     n.Outages,
		Foreseen:    n.Supervisor.Note,
		Uptime:      n.Uptime,
		LiveHosts:   n.LiveHosts,
		Recent:      n.Guests.Recent,
		SnapshotAge: func() time.Duration { return n.Settings.Current().Alarms.SnapshotAge },
		Status: func(g running.Guest) (*domain.Domain, error) {
			doc, err := n.Engine.Tracker.ReadStatus(g)
			return doc.Domain, err
		},
	}
}

// ending is a lifecycle.EndingFunc. A signal from another program is a crash, unless systemd is ending all processes.
func (n *Node) ending(uuid string, release api.HookCall) (corrected, failure string) {
	signal := n.crashes().ForeignSignal(release.Guest, release.Stamp.LibvirtdPID)
	if signal != "" && !n.GoingDown() {
		return registration.EndCrashed, "its QEMU process was ended by " + signal
	}
	corrected, failure = n.Mishaps.Ending(uuid, release.Guest, release.Extra)
	mayBeSignal := corrected == registration.EndShutdown || corrected == "-" || corrected == ""
	if failure == "" && mayBeSignal && !release.Spooled && n.crashes().LacksEnd(release.Guest) {
		failure = "its log in " + crash.LogDir + " is incomplete, so a signal may have ended it instead of a shutdown"
	}
	return corrected, failure
}
