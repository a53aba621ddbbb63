package node

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/service/failover"
)

func (n *Node) newFailover() *failover.Agent {
	local := failover.Local{
		Env: n.Engine.Env, Ports: n.failoverPorts, Recent: n.Guests.Recent, Ping: n.Probes.Ping, Reserve: n.Reserve.Open,
		Commands: func(cause string) failover.Commands { return command.Children{Commands: n.Commands(), Cause: cause} },
	}
	return &failover.Agent{
		Local: local, Evaluate: n.Supervisor.Evaluate, Unable: n.Supervisor.Unable, Moved: n.moved,
		FailedToStart: n.Registry.FailedToStart,
	}
}

func (n *Node) failoverPorts() failover.Ports {
	d := n.Deps()
	return failover.Ports{
		Engine: d.Engine, Registry: d.Registry, Records: d.Records(), Guests: d.Guests, Placement: d.Placement(),
		Survey: deps.SurveyorOf(d), Peers: d.Peers, Uplinks: d.Uplinks, LUNWatch: d.LUNWatch, Manager: d.Commands,
		Root: d.Resolver.Root, StateDir: d.Dirs.State,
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
