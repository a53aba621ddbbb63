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
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/version"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/switches"
	"virtlvm/internal/peer"
	"virtlvm/internal/service/check"
	"virtlvm/internal/service/watchdog"
)

// stopPatience bounds a clean stop: what an LVM command has not finished by then goes on
// without us and is looked at by the next daemon. downPatience is for what is given up
// while the host goes down; both, and some 15 s between them for the last reports and for
// systemctl, are within the unit's TimeoutStopSec.
const (
	stopPatience = 30 * time.Second
	downPatience = 45 * time.Second
)

// taskPatience bounds the wait for the background tasks before the journal is closed. One may hang in the kernel.
const taskPatience = 2 * time.Second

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
	*node.Node

	platform   Platform
	configPath string
	config     atomic.Pointer[config.Config]
	level      slog.LevelVar

	exec     *run.Exec
	counters *counters
	virt     *rpc.Virt
	switches *switches.History
	pools    poolDriver
	peers    *peer.Peers
	jobs     *job.Jobs
	checker  *check.Checker
	server   *server.Server
	servers  []*http.Server
	booted   atomic.Bool // the boot window has ended
	live     struct {
		mu    sync.Mutex
		names []string
		more  error // why there may be others
		at    time.Time
	}
	site    site   // fence_status
	scratch string // the output of programs goes here where no daemon runs

	scrapedLoad scrapedLoad
}

// Run runs the daemon until SIGTERM or SIGINT. Errors: a configuration that is refused,
// sockets that cannot be had, a database of a newer version.
func Run(configPath string, platform Platform) error {
	d := &Daemon{configPath: configPath, platform: platform}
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
	d.Log.Info("ready", "version", version.Version, "commit", version.Commit, "schema", journal.SchemaVersion())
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
	cfg, log := d.config.Load(), newLogger(&d.level)
	ctx = tolerate.WithLog(ctx, log)
	for _, dir := range []string{cfg.Paths.StateDir, cfg.Paths.RunDir, d.outDir()} {
		if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // sockets in it are for everybody; files in it have their own modes
			// A full or read-only disk must not keep guests from being released.
			log.Error("cannot create a directory", "err", err)
		}
	}
	if len(listeners) == 0 {
		if listeners, err = listen(cfg); err != nil {
			return err
		}
	}
	database := model.FileJournal.Path(cfg.Paths.StateDir)
	if err := watchdog.RequireIfNew(cfg.Paths.StateDir, database); err != nil {
		log.Error("cannot record that this host requires a watchdog", "err", err)
	}
	store := journal.New(journal.Options{
		Path:   database,
		Notice: func(text string) { log.Error("database", "notice", text) },
	})
	if err := store.Open(ctx); err != nil {
		if _, ok := errors.AsType[*journal.NewerSchemaError](err); ok {
			return err
		}
		log.Error("cannot open the journal: guest starts are refused, but volumes of stopped guests are still released", "err", err)
	}
	if err := d.assemble(store, log); err != nil {
		return err
	}
	if err := d.writeHookSettings(); err != nil {
		d.Log.Error("cannot write the hook settings; the hook uses its defaults", "err", err)
	}
	d.Engine.Load(ctx)
	if err := d.Commands().Resume(ctx); err != nil {
		d.Log.Error("cannot read the commands; new commands are refused until the journal is readable", "err", err)
	}
	d.drainSpool(ctx)
	d.GuestMonitor().OpenRuns()
	outages := d.outageTasks()
	d.serve(listeners)
	d.Background.Start(ctx, append(d.tasks(), outages...)...)
	return nil
}

func (d *Daemon) serve(listeners map[net.Listener]string) {
	o := d.ServerOptions()
	o.Engine = meteredEngine{d.Auditing(confiningEngine{o.Engine, d.Deps(), d.profiles()}), d.counters}
	o.Metrics, o.Checker, o.Console = d.writeMetrics, d.checker, d.console
	o.Peers, o.PeerAllowed, o.PeerConns = d.listPeers, d.peerAllowed, d.peerConns
	srv := server.New(o)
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
				d.Log.Error("cannot serve a socket", "socket", l.Addr(), "err", err)
			}
		}()
	}
}

// stop ends cleanly: no new calls, running ones get their verdict, LVM commands finish
// or are left recorded, when patience is over.
func (d *Daemon) stop(cancel context.CancelFunc, patience time.Duration) error {
	d.notify(sd.SdNotifyStopping)
	d.Log.Info("stopping")
	ctx, done := context.WithTimeout(context.Background(), patience)
	defer done()
	var err error
	for _, s := range d.servers {
		err = errors.Join(err, s.Shutdown(ctx))
	}
	// Hooks have a deadline of their own: what the sockets have used up does not count.
	d.Commands().Stop(context.Background())
	cancel()
	d.Background.Wait(ctx, node.TaskCommands)
	if d.hostGoesDown() {
		d.announceShutdown()
		down, done := context.WithTimeout(context.Background(), downPatience)
		defer done()
		d.Engine.Shutdown(down)
		d.Registry.States().HandOverAll(down)
	}
	d.Engine.Queues.Drain(ctx)
	d.peers.Close()
	ending, ended := context.WithTimeout(ctx, taskPatience)
	defer ended()
	d.Background.Wait(ending)
	return errors.Join(err, d.History.Close(), d.Store.Close())
}

// reload reads the configuration again. A bad one is refused and the old one stays.
func (d *Daemon) reload() {
	d.notify(reloading())
	defer d.notify(sd.SdNotifyReady)
	cfg, err := config.Load(d.configPath)
	if err != nil {
		d.Log.Error("invalid configuration; keeping the previous one", "err", err)
		return
	}
	old := d.Config()
	if fmt.Sprint(cfg.Paths) != fmt.Sprint(old.Paths) || cfg.Reconcile != old.Reconcile {
		d.Log.Warn("changes to [paths] and [reconcile] take effect at the next restart")
		cfg.Paths = old.Paths
	}
	d.config.Store(cfg)
	d.level.Set(cfg.Log.Level)
	if err := d.writeHookSettings(); err != nil {
		d.Log.Error("cannot write the hook settings", "err", err)
	}
	d.Engine.Signals.Kick()
	d.Settings.Wake()
	d.Log.Info("configuration reloaded", "file", d.configPath)
}
