// Package node assembles the components of one host from a System. It opens no sockets and starts no goroutines, so the
// daemon and the simulated hosts of the tests share it.
package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/cluster/trust"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/engine/pool"
	"virtlvm/internal/journal"
	"virtlvm/internal/journal/reserve"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/libvirt/uplink"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lunwatch"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
	"virtlvm/internal/service/alarms"
	"virtlvm/internal/service/audit"
	"virtlvm/internal/service/autobackup"
	"virtlvm/internal/service/bitmaps"
	"virtlvm/internal/service/browse"
	"virtlvm/internal/service/failover"
	"virtlvm/internal/service/monitor"
	"virtlvm/internal/service/notify"
	"virtlvm/internal/service/outage"
)

// System is everything outside the daemon that the components use.
type System struct {
	Host, BootID string
	Config       func() *config.Config // the current one; its paths never change
	Log          *slog.Logger

	Now       func() time.Time
	Uptime    func() time.Duration // since boot
	Monotonic func() time.Duration // sanlock's clock

	Store  *journal.Store
	Runner run.Runner
	ReadPV vgread.ReadAt // optional; by default vgread.Direct
	Jobs   jobrun.Jobs
	Files  func() *hostfile.FS
	Notify func(context.Context, notify.Target, notify.Message) error

	Virt         deps.Virt
	RegistryVirt RegistryLibvirt                       // has time for a start
	QEMUVersion  func(context.Context) (uint64, error) // optional
	Sources      migration.Libvirt
	Probes       Probes
	Objects      needs.Libvirt
	Pools        pool.Libvirt // optional
	GuestLoad    func(context.Context) (map[string]api.LoadCounters, error)

	Transport holders.Peers
	// LiveHosts returns the hosts of the lockspaces from a cache.
	LiveHosts func(context.Context) ([]string, error)
	// The following functions are described in engine.Deps, deps.Deps and guestsync.Options.
	Alone          func(context.Context) string
	FenceStatus    func(ctx context.Context, host string) (off bool, err error)
	URI            func(ctx context.Context, host string) (string, error)
	ForgetPeer     func(ctx context.Context, host string) error
	Watchdog       func(context.Context) error
	AllowWrites    func(ctx context.Context, uuid, path string) error
	MayBeSwitching func(guest string) bool
	// WatchdogInTime is watchdog.Rule.InTime.
	WatchdogInTime func(context.Context, lease.Daemon) error
	GoingDown      func() bool
	// CompleteStatus is server.Server.CompleteStatus.
	CompleteStatus func(context.Context, api.Status) api.Status
	// PublishAudit is audit.Options.Publish.
	PublishAudit func(api.AuditEntry)
	// Report returns a file of this host for a bug report.
	Report func(ctx context.Context, file string) (api.ReportPart, error)

	// WrapEngine and WrapCommands let a simulation inject faults. They are optional.
	WrapEngine   func(*engine.Deps)
	WrapCommands func(*deps.Deps)
}

// RegistryLibvirt is the part of rpc.Virt with which the registry starts guests and installs their definitions.
type RegistryLibvirt interface {
	guestsync.Libvirt
	definition.Libvirt
}

// Probes is the part of rpc.Virt that examines guests which may hang.
type Probes interface {
	failover.Libvirt
	monitor.Libvirt
	Ping(context.Context) error
	PingQEMU(ctx context.Context, uuid string) error
}

// Node contains the components of a host.
type Node struct {
	System

	Looks    run.Runner // runs the programs that change nothing, and journals them
	LVM      *lvm.LVM
	Metadata *vgread.Reader
	Leases   *lease.Reader // the only one, because it serializes the calls of lvmlockctl
	Guests   *running.Observer
	Resolver *domain.Resolver
	Uplinks  *uplink.Reader
	LUNWatch *lunwatch.Watch
	parsed   placement.Cache
	batches  view.Pool
	naming   *semaphore.Weighted
	turns    definition.Turns
	consoles access.Consoles
	Peers    holders.Peers
	Reserve  *reserve.Reserve

	Settings   *settings.Keeper // has the values in effect for the keys of Config that are settings of the cluster
	Engine     *engine.Engine
	Locks      *holders.Locks
	Timeouts   *expiry.Timeouts
	Registry   *guestsync.Registry
	Profiles   *profile.Exchange
	Needs      *needs.Keeper
	Memory     *savedmemory.Guard
	Bitmaps    *bitmaps.Remover
	Trust      *trust.Keeper
	Supervisor *ha.Supervisor
	Failover   *failover.Agent
	Alarms     *alarms.Service
	Monitor    *monitor.Monitor
	Mishaps    *monitor.Mishaps
	History    *clusterlog.Log
	Outages    *outage.Watch
	Audit      *audit.Libvirt
	Browsing   *browse.Sessions
	Background task.Group

	commands atomic.Pointer[command.Manager]
	backups  atomic.Pointer[autobackup.Scheduler]
	space    atomic.Pointer[autobackup.Space]
	defined  domain.Definitions
	survey   definitionSurvey
}

// New assembles a host. Call Engine.Load and Commands().Resume before it takes requests.
func New(s System) (*Node, error) {
	n := &Node{System: s, naming: semaphore.NewWeighted(1)}
	paths := s.Config().Paths
	timeout := func() time.Duration { return s.Config().LVM.Timeout }
	n.Looks = executor.Recorder{Runner: s.Runner, Now: s.Now, BootID: s.BootID, Timeout: timeout}
	n.LVM = lvm.New(n.Looks, paths.Sys)
	if s.ReadPV == nil {
		n.ReadPV = vgread.Direct(paths.Root)
	}
	n.Metadata = vgread.New(vgread.Deps{LVM: n.LVM, Root: paths.Root, ReadAt: n.ReadPV, Uptime: s.Uptime})
	n.Leases = lease.New(n.Looks, paths.Dev, s.Monotonic)
	n.Guests = running.New(paths.LibvirtRun, paths.Proc)
	n.Resolver = &domain.Resolver{Root: paths.Root, PoolDirs: paths.PoolDirs}
	n.Uplinks = &uplink.Reader{Root: paths.Root, Runner: s.Runner}
	n.Reserve = reserve.In(paths.StateDir)
	n.Peers = caller{askOnce(s.Transport), n}
	n.Settings = n.newSettings()

	ports := n.engineDeps()
	n.Engine = engine.New(ports)
	n.Engine.Inspector.Reported = n.storedProfiles().Guests
	n.History = n.newHistory()
	n.Outages = n.newOutages()
	n.Background.AwaitScan = n.Engine.Signals.AwaitReady
	n.LUNWatch = n.newLUNWatch()
	n.Locks = n.newLocks()
	n.Timeouts = n.newTimeouts()
	n.Trust = n.newTrust()
	n.Monitor = &monitor.Monitor{Host: n.Host, Now: n.Now, Log: n.Log}
	n.Mishaps = &monitor.Mishaps{Now: n.Now, Crash: n.crashes().Since, Record: n.Engine.Health.Record}
	n.Audit = n.newAudit()
	n.Alarms = n.newAlarms()
	n.Needs = n.newNeeds()
	n.Registry = n.newRegistry(ports.Guests)
	n.Profiles = n.newProfiles()
	n.Memory = n.newMemory(ports.Guests)
	n.Bitmaps = &bitmaps.Remover{Holds: n.Engine.Holds, Observer: n.Engine.Observer, Resolver: n.Resolver, Ports: n.bitmapPorts}
	collaborators := engine.Collaborators{Registry: n.Registry, Memory: n.Memory, Bitmaps: n.Bitmaps, Ending: n.ending, Witness: n.Audit}
	if err := n.Engine.Connect(collaborators); err != nil {
		return nil, err
	}
	n.Engine.OnGuests(n.Audit.GuestsObserved)
	n.Supervisor = n.newSupervisor()
	n.Failover = n.newFailover()
	n.Browsing = &browse.Sessions{Ports: n.browsePorts, RunDir: paths.RunDir}
	n.RenewCommands(func(*command.Options) {})
	n.RenewBackups()
	return n, nil
}

func (n *Node) newAlarms() *alarms.Service {
	local := &alarms.Local{
		Engine: n.Engine, Sanlock: n.Leases.Daemon, Peers: n.Peers.Names, Monitored: n.Monitored,
		SurveyInterval: n.Config().Reconcile.Interval,
		Status: func(ctx context.Context) api.Status {
			return n.CompleteStatus(ctx, n.Engine.Reporter.StatusWithoutEvents(ctx))
		},
	}
	return alarms.New(alarms.Options{
		Host: n.Host, Path: model.FileAlarms.Path(n.Config().Paths.StateDir),
		Observe: local.Observe, Removed: n.Engine.Scope.Removed, Peers: n.Peers, Send: n.Notify, Now: n.Now, Log: n.Log,
		History: n.History, Story: n.Outages.Story,
	})
}
