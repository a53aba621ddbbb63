// Package daemon wires virtlvmd together: configuration, sockets (from systemd or its
// own), database, engine, server, signals and systemd's notifications.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/version"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/command/job"
	"virtlvm/internal/command/provision"
	"virtlvm/internal/command/selftest"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/command/vg"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/alarms"
	"virtlvm/internal/daemon/autobackup"
	"virtlvm/internal/daemon/overview"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/engine"
	"virtlvm/internal/journal"
	"virtlvm/internal/journal/spool"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer"
)

// stopPatience bounds a clean stop: what an LVM command has not finished by then goes on
// without us and is looked at by the next daemon. downPatience is for what is given up
// while the host goes down; both, and some 15 s between them for the last reports and for
// systemctl, are within the unit's TimeoutStopSec.
const (
	stopPatience = 30 * time.Second
	downPatience = 45 * time.Second
)

// Platform is what differs on simulated hosts. The zero value describes a real host.
type Platform struct {
	Units job.Units // systemd by default
	// LibvirtURI, if set, returns the URI of a peer whose address is a socket.
	LibvirtURI func(host string) string
	// Exec, if set, runs the programs that open image files.
	Exec func(ctx context.Context, argv []string, stdout, stderr io.Writer) int
}

// Daemon is virtlvmd.
type Daemon struct {
	platform   Platform
	configPath string
	config     atomic.Pointer[config.Config]
	level      slog.LevelVar
	log        *slog.Logger
	store      *journal.Store
	engine     *engine.Engine
	locks      *holders.Locks
	registry   *guestsync.Registry
	exec       *run.Exec
	counters   *counters
	observer   *running.Observer
	defined    domain.Definitions
	pools      poolDriver
	peers      *peer.Peers
	jobs       *job.Jobs
	commands   *command.Manager
	backups    *autobackup.Scheduler
	supervisor *ha.Supervisor
	alarms     *alarms.Service
	server     *server.Server
	looked     chan struct{} // closed when nothing of the commands runs any more
	host       string        // this host's name among its peers
	booted     atomic.Bool   // the boot window has ended
	live       struct {
		mu    sync.Mutex
		names []string
		more  error // why there may be others
		at    time.Time
	}
	site    site // fence_status
	servers []*http.Server
	parts   checkParts
	survey  definitionSurvey
	scratch string // the output of programs goes here where no daemon runs
}

// Run runs the daemon until SIGTERM or SIGINT. Errors: a configuration that is refused,
// sockets that cannot be had, a database of a newer version.
func Run(configPath string, platform Platform) error {
	d := &Daemon{configPath: configPath, platform: platform}
	d.log = newLogger(&d.level)
	passed, err := passedSockets()
	if err != nil {
		return err
	}
	cfg, err := config.Load(configPath)
	if err != nil {
		turnAway(passed, err)
		return err
	}
	d.config.Store(cfg)
	d.level.Set(cfg.Log.Level)
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer signal.Stop(signals)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := d.start(ctx, passed); err != nil {
		turnAway(passed, err)
		return err
	}
	d.notify(sd.SdNotifyReady)
	d.log.Info("ready", "version", version.Version, "commit", version.Commit, "schema", journal.SchemaVersion())
	for s := range signals {
		if s == syscall.SIGHUP {
			d.reload()
			continue
		}
		break
	}
	return d.stop(cancel, stopPatience)
}

// start opens everything in the order that keeps old events from being taken for new
// ones: holds, spool, then the sockets.
func (d *Daemon) start(ctx context.Context, listeners map[net.Listener]string) (err error) {
	cfg := d.config.Load()
	for _, dir := range []string{cfg.Paths.StateDir, cfg.Paths.RunDir, d.outDir()} {
		if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // sockets in it are for everybody; files in it have their own modes
			// A full or read-only disk must not keep guests from being released.
			d.log.Error("cannot create a directory", "err", err)
		}
	}
	if len(listeners) == 0 {
		if listeners, err = listen(cfg); err != nil {
			return err
		}
	}
	d.store = journal.New(journal.Options{
		Path:   filepath.Join(cfg.Paths.StateDir, "virtlvm.db"),
		Notice: func(text string) { d.log.Error("database", "notice", text) },
	})
	if err := d.store.Open(ctx); err != nil {
		var newer *journal.NewerSchemaError
		if errors.As(err, &newer) {
			return err
		}
		d.log.Error("cannot open the journal: guest starts are refused, but volumes of stopped guests are still released", "err", err)
	}
	if d.engine, err = d.newEngine(); err != nil {
		return err
	}
	if err := d.writeHookSettings(); err != nil {
		d.log.Error("cannot write the hook settings; the hook uses its defaults", "err", err)
	}
	d.alarms = d.newAlarms()
	d.registry = d.newRegistry()
	d.engine.Load(ctx)
	d.jobs = d.newJobs()
	d.commands = d.newCommands()
	d.backups, d.supervisor = d.newScheduler(), d.newSupervisor()
	if err := d.commands.Resume(ctx); err != nil {
		d.log.Error("cannot read the commands; new commands are refused until the journal is readable", "err", err)
	}
	d.drainSpool(ctx)
	d.serve(listeners)
	d.background(ctx)
	return nil
}

func (d *Daemon) serve(listeners map[net.Listener]string) {
	cluster := &overview.Cluster{Deps: d.kindDeps(d.jobs), Registry: d.registry, Guests: d.clusterGuests, Volumes: d.engine.Reporter.Volumes}
	confining := confiningEngine{serverAPI(d.engine), d.kindDeps(d.jobs), d.profiles()}
	cluster.Meters = d.newMeters()
	v := api.Version{
		Version: version.Version, Commit: version.Commit, Schema: journal.SchemaVersion(),
		ProtocolMajor: api.ProtocolMajor, ProtocolMinor: api.ProtocolMinor, Host: d.host, Extends: true, Features: api.Features(),
	}
	hello := func(context.Context, string, api.None) (api.Hello, error) {
		return api.Hello{Version: v, Now: time.Now(), BootID: d.parts.bootID, Drained: d.kindDeps(d.jobs).Placement().Mark.Drained()}, nil
	}
	report := func(ctx context.Context, _ string, q api.ReportRequest) (api.ReportPart, error) {
		return d.reportPart(ctx, q)
	}
	routes := slices.Concat(
		d.engine.PeerRoutes(), d.registry.PeerRoutes(), d.commands.PeerRoutes(), all.PeerRoutes(d.kindDeps(d.jobs)),
		d.alarms.PeerRoutes(), d.ports().PeerRoutes(), cluster.PeerRoutes(),
		[]api.PeerRoute{
			api.CallHello.Handle(hello), api.CallGuestDirectory.Handle(d.localGuests), api.CallReport.Handle(report),
			d.crashes().PeerRoute(), d.backups.PeerRoute(),
		},
	)
	srv := server.New(server.Options{
		Engine: meteredEngine{surveyingEngine{confining, d}, d.counters}, Metrics: d.writeMetrics, Commands: d.commands, Journal: d.store, Log: d.log, Spool: d.countSpool,
		Version: v, Heard: d.engine.Fencing.Heard, PeerRoutes: routes, Locks: d.locks, Peers: d.listPeers, PeerAllowed: d.peerAllowed, PeerConns: d.peerConns,
		Drained: d.kindDeps(d.jobs).Placement().Mark.Drained,
		Checker: d.newChecker(false), Directory: d.guestDirectory, Cluster: d.clusterGuests, Snapshots: snapshot.Lister(d.kindDeps(d.jobs)),
		Selftest: func() (api.SelftestResult, error) { return selftest.Last(d.kindDeps(d.jobs)) },
		Console:  d.console, Report: d.reportPart, Settings: provision.Settings(d.kindDeps(d.jobs)),
		Addresses: guest.Addresses(d.kindDeps(d.jobs)), Backups: d.backups, VolumeGroups: vg.Lister(d.kindDeps(d.jobs)), Overview: cluster, Notifier: d.alarms,
	})
	d.server = srv
	for l, name := range listeners {
		h := srv.HTTP(name == nameReadWrite)
		if name == namePeer {
			h, l = srv.HTTPPeer(), server.PeerListener(l)
		} else {
			l = server.ClientListener(l)
		}
		d.servers = append(d.servers, h)
		go func() {
			if err := h.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				d.log.Error("cannot serve a socket", "socket", l.Addr(), "err", err)
			}
		}()
	}
}

// background starts what runs beside the server.
func (d *Daemon) background(ctx context.Context) {
	interval := d.config.Load().Reconcile.Interval
	go d.engine.Run(ctx, interval)
	go d.registry.Run(ctx, interval)
	go d.supervisor.Run(ctx, d.registry.Interrupted)
	go d.runBackups(ctx)
	go d.alarms.Run(ctx)
	go d.watchLUNs(ctx)
	go d.engine.Lockspaces.StartLockspaces(ctx)
	go d.endBootWindow(ctx)
	go d.watchSpool(ctx)
	go d.locks.WatchHosts(ctx)
	go d.watchDevices(ctx)
	go d.watchLibvirt(ctx)
	go d.watchPools(ctx)
	go d.surveySpace(ctx)
	go d.pruneArchives(ctx)
	go d.writeTextfiles(ctx)
	go d.watchdog(ctx)
	d.looked = make(chan struct{})
	go func() {
		defer close(d.looked)
		d.commands.Run(ctx)
	}()
	go d.watchNetwork(ctx)
	go d.connectPeers(ctx)
	go d.sweepJobs(ctx, d.jobs)
	go d.repairDefinitions(ctx)
	changed := make(chan struct{}, 1)
	go func() {
		if err := d.observer.Watch(ctx, changed); err != nil && ctx.Err() == nil {
			d.log.Error("cannot watch the guests; falling back to polling", "err", err)
		}
	}()
	go func() {
		for {
			select {
			case <-changed:
				d.engine.Signals.Kick()
			case <-ctx.Done():
				return
			}
		}
	}()
}

// stop ends cleanly: no new calls, running ones get their verdict, LVM commands finish
// or are left recorded, when patience is over.
func (d *Daemon) stop(cancel context.CancelFunc, patience time.Duration) error {
	d.notify(sd.SdNotifyStopping)
	d.log.Info("stopping")
	ctx, done := context.WithTimeout(context.Background(), patience)
	defer done()
	var err error
	for _, s := range d.servers {
		err = errors.Join(err, s.Shutdown(ctx))
	}
	// Hooks have a deadline of their own: what the sockets have used up does not count.
	d.commands.Stop(context.Background())
	cancel()
	select {
	case <-d.looked:
	case <-ctx.Done():
	}
	if d.hostGoesDown() {
		down, done := context.WithTimeout(context.Background(), downPatience)
		defer done()
		d.engine.Shutdown(down)
	}
	d.engine.Queues.Drain(ctx)
	d.peers.Close()
	return errors.Join(err, d.store.Close())
}

// reload reads the configuration again. A bad one is refused and the old one stays.
func (d *Daemon) reload() {
	d.notify(reloading())
	defer d.notify(sd.SdNotifyReady)
	cfg, err := config.Load(d.configPath)
	if err != nil {
		d.log.Error("invalid configuration; keeping the previous one", "err", err)
		return
	}
	old := d.config.Load()
	if fmt.Sprint(cfg.Paths) != fmt.Sprint(old.Paths) || cfg.Reconcile != old.Reconcile {
		d.log.Warn("changes to [paths] and [reconcile] take effect at the next restart")
		cfg.Paths = old.Paths
	}
	d.config.Store(cfg)
	d.level.Set(cfg.Log.Level)
	if err := d.writeHookSettings(); err != nil {
		d.log.Error("cannot write the hook settings", "err", err)
	}
	d.engine.Signals.Kick()
	d.log.Info("configuration reloaded", "file", d.configPath)
}

func (d *Daemon) countSpool() api.SpoolSummary {
	l, err := spool.List(d.spoolDir())
	if err != nil {
		d.log.Warn("cannot list the spool", "err", err)
	}
	return api.SpoolSummary{Waiting: len(l.Waiting), Broken: len(l.Broken)}
}
