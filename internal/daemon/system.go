package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/switches"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/vgmeta"
	"virtlvm/internal/service/audit"
	"virtlvm/internal/service/notify"
)

// assemble connects the components to this host. store is nil if they only run the checks.
func (d *Daemon) assemble(store *journal.Store, log *slog.Logger) error {
	paths := d.config.Load().Paths
	boot, err := os.ReadFile(filepath.Join(paths.Proc, "sys/kernel/random/boot_id"))
	if err != nil {
		return fmt.Errorf("cannot read the boot ID: %w", err)
	}
	bootID := strings.TrimSpace(string(boot))
	host, err := hostName()
	if err != nil {
		return err
	}
	d.counters = newCounters()
	d.peers = d.newPeers(host, log)
	d.exec = run.NewExec(run.ExecOptions{Dirs: paths.Tools, OutDir: d.outDir()})
	if _, err := d.exec.Sweep(); err != nil {
		log.Warn("cannot remove old output files of LVM commands", "err", err)
	}
	sockets := filepath.Dir(paths.LibvirtRun)
	hookRuns := func() bool { return d.counters.runningHooks.Load() > 0 }
	d.virt = rpc.New(rpc.Options{Dir: sockets, StatusDir: paths.LibvirtRun, Profiles: d.profiles(), HookRuns: hookRuns})
	registryVirt := rpc.New(rpc.Options{Dir: sockets, Timeout: registryTimeout, HookRuns: hookRuns})
	d.pools = poolDriver{
		rpc.NewStorage(sockets, d.exec, log),
		&rpc.Autostarts{Virt: d.virt, Links: filepath.Join(paths.Definitions, "autostart"), Log: log},
	}
	d.jobs = job.New(job.Options{
		Dir: model.DirJobs.Path(paths.StateDir), BootID: bootID, TempDir: filepath.Join(d.platform.newFiles(paths).Root, os.TempDir()),
		Path: paths.Tools, Units: cmp.Or[job.Units](d.platform.Units, job.Systemd{}), Now: time.Now,
	})
	report := diagnostics.Host{
		Runner: d.exec, Config: d.configPath, RunDir: paths.RunDir, Definitions: paths.Definitions, Running: paths.LibvirtRun,
		Metadata: vgmeta.Host{Runner: d.exec, Root: paths.Root}.Paths,
	}
	d.switches = &switches.History{Dir: paths.LibvirtRun}
	d.Node, err = node.New(node.System{
		AllowWrites: d.allowWrites, MayBeSwitching: d.switches.MayBeSwitching,
		Host: host, BootID: bootID, Config: d.config.Load, Log: log, Now: time.Now, Uptime: uptime, Monotonic: monotonic,
		Store: store, Runner: meteredRunner{d.exec, d.counters}, Jobs: d.jobs, Notify: notify.Send,
		Virt: d.virt, Sources: d.virt, Probes: d.virt, RegistryVirt: registryVirt, Pools: d.pools, GuestLoad: d.guestLoad(),
		QEMUVersion: d.virt.QEMUVersion, Objects: d.virt,
		Transport: transport{d.peers}, Alone: d.alone, FenceStatus: d.fenceStatus, URI: d.libvirtURI, ForgetPeer: d.forgetPeer,
		GoingDown: d.hostGoesDown, Report: report.Part, PublishAudit: audit.Journald(log),

		Files:          func() *hostfile.FS { return d.platform.newFiles(paths) },
		LiveHosts:      func(ctx context.Context) ([]string, error) { return d.liveHosts(ctx, liveFor) },
		Watchdog:       func(ctx context.Context) error { return d.checker.Watchdog(ctx) },
		WatchdogInTime: func(ctx context.Context, sanlock lease.Daemon) error { return d.checker.WatchdogInTime(ctx, sanlock) },
		CompleteStatus: func(ctx context.Context, s api.Status) api.Status { return d.server.CompleteStatus(ctx, s) },
	})
	if err != nil {
		return err
	}
	d.Engine.OnGuests(d.guestMonitors(d.Engine))
	d.checker = d.newChecker(store == nil)
	return nil
}

func (d *Daemon) outDir() string {
	if d.scratch != "" {
		return d.scratch
	}
	return model.DirProgramOutput.Path(d.config.Load().Paths.RunDir)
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
