package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/version"
	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal/spool"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/dlm"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// newEngine wires the engine to this host.
func (d *Daemon) newEngine() (*engine.Engine, error) {
	cfg := d.config.Load()
	bootID, err := os.ReadFile(filepath.Join(cfg.Paths.Proc, "sys/kernel/random/boot_id"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the boot ID: %w", err)
	}
	if d.host, err = hostName(); err != nil {
		return nil, err
	}
	d.counters = newCounters()
	d.peers = d.newPeers()
	d.exec = run.NewExec(run.ExecOptions{Dirs: cfg.Paths.Tools, OutDir: d.outDir()})
	if _, err := d.exec.Sweep(); err != nil {
		d.log.Warn("cannot remove old output files of LVM commands", "err", err)
	}
	boot := strings.TrimSpace(string(bootID))
	runner := meteredRunner{d.exec, d.counters}
	looks := executor.Recorder{
		Runner: runner, Now: time.Now, BootID: boot,
		Timeout: func() time.Duration { return d.config.Load().LVM.Timeout },
	}
	d.observer = running.New(cfg.Paths.LibvirtRun, cfg.Paths.Proc)
	resolver := &domain.Resolver{Root: cfg.Paths.Root, PoolDirs: cfg.Paths.PoolDirs}
	// Share one Reader, because it serializes lvmlockctl calls.
	leases := lease.New(looks, cfg.Paths.Dev, monotonic)
	volumes := lvm.New(looks, cfg.Paths.Sys)
	d.parts = checkParts{volumes, leases, resolver, looks, boot}
	d.pools = d.newPoolDriver()
	e := engine.New(engine.Deps{
		Records: record.Search,
		Journal: d.store,
		LVM:     volumes,
		Leases:  leases,
		Members: dlm.Reader{Runner: looks, Sys: os.DirFS(cfg.Paths.Sys)},
		Guests:  d.observer,
		Disks: &domain.Walker{
			Resolver:  resolver,
			Inspector: &domain.Inspector{Runner: looks},
		},
		Definitions: d.definitions,
		Lockspaces:  filepath.Join(cfg.Paths.RunDir, "lockspaces"),
		Runs:        running.RunsIn(d.config.Load().Paths.StateDir),
		Saved:       func(guest string) (bool, error) { return domain.IsSaved(d.config.Load().Paths.ManagedSave, guest) },

		Runner: runner,
		Log:    d.log,
		Host:   d.host,
		Peers:  caller{d},

		Alone:    d.alone,
		BootID:   boot,
		Now:      time.Now,
		Uptime:   uptime,
		Alive:    run.ProcessAlive,
		Find:     run.FindProcesses,
		Settings: d.settings,

		Pools:         d.pools,
		Unopened:      d.unopened,
		AbortJob:      d.newVirt().AbortJob,
		SetPaused:     d.newVirt().SetPaused,
		AbortBlockJob: d.newVirt().AbortBlockJob,
		Snapshots:     d.countSnapshots,
		FenceStatus:   d.fenceStatus,
	})
	e.OnGuests = d.guestMonitors(e)
	d.locks = holders.New(holders.Options{
		Catalog: e.Catalog, Scope: e.Scope, Fencing: e.Fencing, Local: e.Reporter, Transfers: e.Transfers,
		Journal: e.Executor, Events: e.Health, Leases: e.Locks, Peers: caller{d}, Hints: d.store, Attr: volumes.Attr,
		Drained: placement.MarkIn(cfg.Paths.StateDir).Drained,
		Log:     d.log, Host: d.host, Version: version.Version, Now: time.Now, Monotonic: monotonic,
	})
	return e, nil
}

func (d *Daemon) settings() env.Settings {
	cfg := d.config.Load()
	return env.Settings{
		Scope:            cfg.Scope.Includes,
		CommandTimeout:   cfg.LVM.Timeout,
		BootWait:         cfg.Boot.Wait,
		LockstartRetry:   cfg.LVM.LockstartRetry,
		JournalKeep:      cfg.Journal.Keep,
		IsolateLeftovers: cfg.Migration.Isolate,
		Retain:           cfg.Locks.Retain,
		Claims:           cfg.Claims(),
		Thin:             cfg.Thin,
		BreakGlass: func() bool {
			_, err := os.Stat(cfg.Paths.BreakGlass)
			return err == nil
		},
	}
}

func (d *Daemon) outDir() string {
	if d.scratch != "" {
		return d.scratch
	}
	return filepath.Join(d.config.Load().Paths.RunDir, "cmd")
}

func (d *Daemon) spoolDir() string { return filepath.Join(d.config.Load().Paths.StateDir, "spool") }

// drainSpool processes the spooled hook events.
func (d *Daemon) drainSpool(ctx context.Context) {
	taken, broken, err := spool.Drain(d.spoolDir(), func(call api.HookCall) error {
		d.engine.Hooks.ReplaySpool(ctx, call)
		return nil
	})
	if err != nil {
		d.log.Error("cannot read all spooled hook events", "err", err)
	}
	if taken+broken > 0 {
		d.log.Info("processed spooled hook events", "processed", taken, "unreadable", broken)
		d.engine.Signals.Kick()
	}
}

// watchSpool processes events that are spooled at runtime, when a hook times out on a slow daemon.
func (d *Daemon) watchSpool(ctx context.Context) {
	const pause = 5 * time.Second
	ticks := time.NewTicker(pause)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			d.drainSpool(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// uptime is the time since boot, as the hook stamps it from /proc/uptime (proc_uptime(5)).
func uptime() time.Duration { return clock(unix.CLOCK_BOOTTIME) }

// monotonic is the clock sanlock counts in, from boot without suspend.
func monotonic() time.Duration { return clock(unix.CLOCK_MONOTONIC) }

func clock(id int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(id, &ts); err != nil {
		panic(err) // these clocks are part of every Linux
	}
	return time.Duration(ts.Nano())
}
