package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/service/crash"
	"virtlvm/internal/service/monitor"
)

// GuestMonitor returns the sources of the alarms about guests.
func (n *Node) GuestMonitor() monitor.Guests {
	d := n.Deps()
	return monitor.Guests{
		Host: d.Host, BootID: d.BootID, Now: d.Now, Engine: d.Engine, Peers: d.Peers, Uplinks: d.Uplinks, MetadataDir: d.Dirs.Metadata,
		Records: d.Records(), Lookup: d.Lookup(), Placement: d.Placement(), Survey: deps.SurveyorOf(d), Depths: deps.DepthsOf(d),
		Commands: d.Commands,
		Loss: func(ctx context.Context, uuid string, volumes []string) (loss.Loss, error) {
			return loss.Observe(ctx, d, uuid, volumes)
		},
		Moving: n.Failover.Moving, Registry: n.Registry, Mishaps: n.Mishaps, Problems: n.Engine.Health.Alarms,
		Libvirt:     n.Probes,
		Outages:     n.Outages,
		History:     n.History,
		AllCommands: n.allCommands,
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

// startOf is overview.Cluster.Started. The log lacks a start before release 0.7.0, or before its retention.
func (n *Node) startOf(g running.Guest) time.Time {
	if run := n.Deps().Local().Runs.Read(g.UUID); run.Booted {
		return run.Started
	}
	logged, err := n.History.LastStart(g.UUID)
	if err != nil {
		n.Log.Debug("cannot read the log", "err", err)
	}
	if !logged.IsZero() || g.Reason != "booted" || g.Start == 0 {
		return logged
	}
	const tick = 10 * time.Millisecond
	return n.Now().Add(time.Duration(g.Start)*tick - n.Uptime()).UTC().Round(time.Second) //nolint:gosec // it overflows after centuries
}

// allCommands is monitor.Guests.AllCommands.
func (n *Node) allCommands(ctx context.Context) (all []api.Command) {
	const recent = 20
	for _, host := range n.Overview().Commands(ctx, recent, true) {
		all = append(all, host.Commands...)
	}
	return all
}
