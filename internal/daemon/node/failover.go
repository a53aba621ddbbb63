package node

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/service/failover"
)

func (n *Node) newFailover() *failover.Agent {
	local := failover.Local{
		Env: n.Engine.Env, Deps: n.Deps, Recent: n.Guests.Recent, Ping: n.Probes.Ping, Reserve: n.Reserve.Open,
		Commands: func(cause string) failover.Commands { return command.Children{Commands: n.Commands(), Cause: cause} },
	}
	return &failover.Agent{
		Local: local, Evaluate: n.Supervisor.Evaluate, Unable: n.Supervisor.Unable, Moved: n.moved,
		FailedToStart: n.Registry.FailedToStart,
	}
}

// Hangs returns the part that restarts hung guests.
func (n *Node) Hangs(virt failover.Libvirt) *failover.Hangs {
	return &failover.Hangs{Local: n.Failover.Local, Libvirt: virt, Mishaps: n.Mishaps, Load: n.GuestLoad}
}

// FailedDisks returns the part that gives up guests whose disk has failed.
func (n *Node) FailedDisks() *failover.Disks {
	return &failover.Disks{Local: n.Failover.Local, Health: n.Engine.Health, LUNs: n.LUNWatch, Latest: n.Engine.Catalog.Latest}
}

// moved reports an automatic migration from this host.
func (n *Node) moved(guest, text string) {
	n.History.Record(api.LogEntry{Type: api.LogGuestMoved, Event: true, Object: guest, Guests: []string{guest}, Detail: text})
	n.Alarms.Moved(guest, text)
}
