package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/version"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/backup"
	"virtlvm/internal/command/cluster/selftest"
	"virtlvm/internal/command/guest"
	guestset "virtlvm/internal/command/guest/set"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/command/vg"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/journal"
	"virtlvm/internal/journal/spool"
	"virtlvm/internal/service/delegation"
	"virtlvm/internal/service/overview"
)

// ServerOptions returns what the API serves. The daemon adds what only a real host has, such as its checks and metrics.
func (n *Node) ServerOptions() server.Options {
	d := n.Deps()
	return server.Options{
		Version: n.version(), Log: n.Log, Journal: n.Store, Spool: n.CountSpool, Drained: n.drained,
		Engine: surveyingEngine{serverAPI(n.Engine), n}, Commands: n.Commands(), Locks: drainedHosts{n.Locks, n},
		Notifier:  checkingNotifier{n.Alarms, n},
		Directory: n.guestDirectory, Cluster: n.selectGuests, Overview: n.Overview(), Backups: n.Backups(),
		Snapshots: snapshot.Lister(d), Settings: guestset.Settings(d), Addresses: guest.Addresses(d), VolumeGroups: vg.Lister(d),
		Selftest: func() (api.SelftestResult, error) { return selftest.Last(d) }, Report: n.reportPart, HA: n.Failover.Status,
		Audit: n.Audit.Log, Heard: n.heard, PeerRoutes: n.PeerRoutes(), VGRecovery: n.VGRecovery().Recover, BackupFiles: n.Browsing,
		Delegation: n.delegation(d), ClusterSettings: n.Settings.Show, History: n.History,
		HostHistory: n.HostHistory, LocalGuest: n.localGuest,
		BackupSpace: n.BackupSpace().Query,
	}
}

func (n *Node) delegation(d deps.Deps) delegation.Service {
	return delegation.Service{
		Host: d.Host, Guard: deps.GuardOf(d), Listings: d.Engine, Admit: all.Delegates{Deps: d}.Admit, Manager: d.Commands,
		Journal: n.Store, History: n.History,
	}
}

func (n *Node) version() api.Version {
	return api.Version{
		Version: version.Version, Commit: version.Commit, Schema: journal.SchemaVersion(),
		ProtocolMajor: api.ProtocolMajor, ProtocolMinor: api.ProtocolMinor, Host: n.Host, Extends: true, Features: api.Features(),
	}
}

// Overview answers the queries that concern all hosts.
func (n *Node) Overview() *overview.Cluster {
	return &overview.Cluster{
		Ports: overviewPorts(n.Deps()), Registry: n.Registry, Guests: n.ClusterGuests, Volumes: n.Engine.Reporter,
		Groups: n.Engine.Reporter.Spaces, Meters: overview.Meters{Hosts: n.LiveHosts, Guests: n.GuestLoad},
		Started: n.startOf,
	}
}

func overviewPorts(d deps.Deps) overview.Ports {
	return overview.Ports{
		Host: d.Host, Root: d.Resolver.Root, StateDir: d.Dirs.State, Now: d.Now, Log: d.Log, Engine: d.Engine, Peers: d.Peers,
		Files: d.Files, Lookup: d.Lookup(), Survey: deps.SurveyorOf(d), Policies: d.Policies(), RecentBackupDirs: d.RecentBackupDirs(),
		Manager:   d.Commands,
		Addresses: func(ctx context.Context, uuid string) ([]api.GuestAddress, error) { return d.Virt.Addresses(ctx, uuid) },
		Browse: func(ctx context.Context, dir, uuid string) ([]api.Backup, error) {
			return backup.Browse(ctx, d, dir, uuid)
		},
		BrowseAll: func(ctx context.Context, dir, uuid string) ([]api.Backup, error) {
			return backup.BrowseAll(ctx, d, dir, uuid)
		},
		HostLoads:  func(ctx context.Context) ([]placement.Load, map[string]error) { return locate.Loads(ctx, d) },
		NetworksOn: func(ctx context.Context, hosts []string) ([]string, error) { return provision.Networks(ctx, d, hosts) },
	}
}

// reportPart answers api.RouteReport.
func (n *Node) reportPart(ctx context.Context, q api.ReportRequest) (api.ReportPart, error) {
	if q.Host == "" || q.Host == n.Host {
		return n.Report(ctx, q.File)
	}
	ctx, cancel := context.WithTimeout(ctx, diagnostics.Timeout+time.Minute)
	defer cancel()
	return api.CallReport.Do(ctx, n.Peers, q.Host, q)
}

// SpoolDir is where the hook leaves the events that it cannot deliver.
func (n *Node) SpoolDir() string { return model.DirSpool.Path(n.Config().Paths.StateDir) }

// CountSpool counts the events in SpoolDir.
func (n *Node) CountSpool() api.SpoolSummary {
	l, err := spool.List(n.SpoolDir())
	if err != nil {
		n.Log.Warn("cannot list the spool", "err", err)
	}
	return api.SpoolSummary{Waiting: len(l.Waiting), Broken: len(l.Broken)}
}

// drainedHosts adds to the list of hosts that one which does not answer was drained.
type drainedHosts struct {
	server.Locks
	n *Node
}

func (l drainedHosts) HostList(ctx context.Context) ([]api.Host, error) {
	hosts, err := l.Locks.HostList(ctx)
	for i, h := range hosts {
		if h.Daemon != nil {
			hosts[i].Drained = h.Daemon.Drained
		} else {
			hosts[i].Drained = l.n.Alarms.WasDrained(h.Name)
		}
	}
	return hosts, err
}
