package node

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/service/audit"
	"virtlvm/internal/service/outage"
)

func (n *Node) newHistory() *clusterlog.Log {
	state := n.Config().Paths.StateDir
	history := clusterlog.New(clusterlog.Options{
		Host: n.Host, Path: model.FileLog.Path(state), AuditDir: model.DirAudit.Path(state), Now: n.Now, Log: n.Log,
		Peers: n.Peers, Cluster: n.Engine.Cluster, Identify: n.identifyHere,
		Known: func() []string { return n.Alarms.Known() },
		Keep:  func() time.Duration { return n.Settings.Retention().KeepAudit },
	})
	n.Engine.Health.Record = func(e api.LogEntry) { history.Record(e) }
	n.Engine.Reporter.Incidents = history.Incidents
	return history
}

func (n *Node) newAudit() *audit.Libvirt {
	log := audit.New(audit.Options{
		Host: n.Host, History: n.History, Proc: n.Config().Paths.Proc, Peers: n.Peers, Now: n.Now, Log: n.Log,
		Cluster: n.Engine.Cluster, Publish: n.PublishAudit, Users: n.volumeUsers, Identify: n.identify,
		Commands: func() audit.Commands { return n.Commands() },
	})
	return &audit.Libvirt{Log: log, Restart: n.restartOf, HasCrashed: n.Mishaps.HasEnded, Age: n.ageOf}
}

// restartOf is audit.Libvirt.Restart.
func (n *Node) restartOf(guest, uuid string) (_ audit.Restart, isRestarting bool) {
	run, isRestarting := guestsync.RunBeforeRestart(n.Registry, uuid)
	restart := audit.Restart{Text: guestsync.DescribeRestart(guest, run), From: run.Host.Name}
	if run.Open || run.End == registration.EndHostFailed {
		restart.HostWorked = n.Outages.Lost(outage.Run{Name: guest, UUID: uuid, Host: run.Host.Name, Boot: run.Host.Boot})
	}
	return restart, isRestarting
}

// ageOf is audit.Libvirt.Age. Of a call before this boot, it returns the least.
func (n *Node) ageOf(stamp api.Stamp) time.Duration {
	if stamp.BootID != n.BootID {
		return n.Uptime()
	}
	return n.Uptime() - time.Duration(stamp.UptimeMillis)*time.Millisecond
}

// volumeUsers is audit.Options.Users.
func (n *Node) volumeUsers(ctx context.Context, volumes []string) (guests []string, _ error) {
	all, err := n.Deps().Lookup().Everywhere(ctx, lookup.Query{Brief: true})
	for _, c := range all.Copies {
		if slices.ContainsFunc(c.Disks, func(d lookup.Disk) bool { return slices.Contains(volumes, d.Top()) }) {
			guests = append(guests, c.Name)
		}
	}
	return guests, err
}

// identifyHere is clusterlog.Options.Identify.
func (n *Node) identifyHere(name string) string {
	defined, err := n.Deps().Local().Defined(name)
	if defined == nil {
		n.Log.Debug("no definition identifies a guest for the log", "guest", name, "err", err)
		return ""
	}
	return defined.UUID
}

// identify is audit.Options.Identify.
func (n *Node) identify(ctx context.Context, name string) (string, error) {
	if uuid := n.identifyHere(name); uuid != "" {
		return uuid, nil
	}
	guests := n.Deps().Lookup()
	current, err := guests.CurrentCopies(ctx, name)
	if len(current) != 1 {
		return "", err
	}
	return current[0].UUID, nil
}

// auditingEngine records what libvirt does.
type auditingEngine struct {
	server.Engine
	audit *audit.Libvirt
}

func (e auditingEngine) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	return e.audit.Hook(ctx, call, func() api.HookVerdict { return e.Engine.Hook(ctx, call) })
}

// Auditing returns an engine whose verdicts enter the audit log.
func (n *Node) Auditing(e server.Engine) server.Engine { return auditingEngine{e, n.Audit} }
