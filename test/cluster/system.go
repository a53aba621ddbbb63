package cluster

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/clients"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// system connects a daemon to the fakes of its host.
func (d *Daemon) system() node.System {
	h := d.Host
	return node.System{
		Host: h.Name, BootID: h.BootID(), Config: h.config(), Now: h.Now, Uptime: h.uptime, Monotonic: h.uptime,
		Log:   slog.New(slog.NewTextHandler(h.Log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Store: h.openJournal(), Runner: runner{d, "look"}, ReadPV: d.readPV, Transport: peers{d},
		Virt: engineVirt{h: h}, RegistryVirt: registryVirt{d: d}, GoingDown: h.GoingDown.Load,
		WrapEngine: d.injectFaults, Sources: sourceVirt{d}, Probes: probeVirt{h}, Objects: objectVirt{h},

		WrapCommands: func(k *deps.Deps) {
			if wire := h.Cluster.Commands.Get(); wire != nil {
				wire(d, k)
			}
		},
		Files:       func() *hostfile.FS { return &hostfile.FS{} },
		Alone:       func(context.Context) string { return h.Alone.Get() },
		URI:         func(_ context.Context, host string) (string, error) { return "qemu+ssh://" + host + "/system", nil },
		LiveHosts:   func(ctx context.Context) ([]string, error) { return d.Engine.LiveHosts(ctx) },
		FenceStatus: func(_ context.Context, host string) (bool, error) { return h.FenceStatus.Get()(host) },
		Watchdog: func(context.Context) error {
			if h.Unguarded.Load() {
				return errors.New("watchdog: disabled in sanlock")
			}
			return nil
		},
		GuestLoad: func(context.Context) (map[string]api.LoadCounters, error) {
			return map[string]api.LoadCounters{h.Name: {Epoch: "1", Disk: &api.Traffic{In: 1}}}, nil
		},
		Notify: h.Cluster.Inbox.send,
		Report: diagnostics.Host{Definitions: h.Dir + "/etc/libvirt/qemu"}.Part,
		CompleteStatus: func(_ context.Context, s api.Status) api.Status {
			s.Alarms = append(alarm.OfFields(s), s.Alarms...)
			return s
		},
	}
}

// config returns the function that reads the configuration during the current boot.
func (h *Host) config() func() *config.Config {
	fixed := config.Default()
	fixed.LVM.LockstartRetry, fixed.Journal.Keep, fixed.Boot.Wait = 50*time.Millisecond, time.Hour, 0
	fixed.LVM.ListWithLVS = h.Cluster.Options.ListWithLVS
	fixed.Thin, fixed.Volumes.SnapshotDirs = capacity.Policy{}, []string{os.TempDir()}
	fixed.Paths = config.Paths{
		Root: h.Dir, StateDir: h.Dir + "/state", RunDir: h.Dir + "/run/" + h.BootID(), Proc: h.Dir + "/proc", Sys: h.LVM.SysDir(), Dev: "/dev",
		LibvirtRun: h.Virt.RunDir(), Definitions: h.Dir + "/etc/libvirt/qemu", ManagedSave: h.SavedDir(),
		PoolDirs: []string{"/etc/libvirt/storage"},
	}
	return func() *config.Config {
		c := *fixed.Under(h.Keys.Get())
		c.Set = h.Keys.Get()
		c.Thin.ReservePercent = h.ReservePercent.Get()
		c.LVM.Timeout, c.Migration.Isolate, c.Locks.Retain = h.LVMTimeout.Get(), !h.ReportLeftover.Load(), h.Retain.Load()
		return &c
	}
}

// injectFaults puts a Point before and after each access of the engine, and replaces the processes and timers.
func (d *Daemon) injectFaults(e *engine.Deps) {
	h, volumes, reader, settings := d.Host, e.LVM.(*lvm.LVM), e.Leases.(*lease.Reader), e.Settings
	volumes.DataStart, reader.Mapper = noLabel, h.mappedDevices
	if h.Cluster.Options.Memory {
		e.Journal, e.LVM = h.memory, SANDevices{volumes, h.LVM}
	}
	e.Journal, e.Runner = pointJournal{e.Journal, d}, runner{d, "change"}
	e.Leases, e.Guests = leases{reader, d}, observer{e.Guests.(*running.Observer), d}
	if h.Mortal != nil {
		e.Runner, e.Journal = h.Mortal.Runner(e.Runner), h.Mortal.Journal(e.Journal)
	}
	e.Settings = func() env.Settings {
		s := settings()
		s.Scope, s.BreakGlass, s.Claims = h.Scope.Get(), h.BreakGlass.Load, h.ClaimMembers()
		return s
	}
	e.Alive, e.Find, e.After = d.isAlive, d.find, d.after
	e.Requested = func(_ context.Context, program int, _ clients.Request) (bool, error) {
		return h.Requester.Get() == program, nil
	}
	e.Resumed = func(ctx context.Context) { d.at(ctx, Point{Kind: "look", What: "resumed"}) }
	e.Metadata.(*vgread.Reader).Resumed = e.Resumed
	e.Branch = func(ctx context.Context, what string) context.Context {
		ctx = h.Cluster.Named(ctx, h.Name+" "+what)
		if strings.HasPrefix(what, env.WorkerLabel) {
			h.Cluster.pause(ctx, "starts") // the schedule decides the order of workers
			d.alive()
		}
		return ctx
	}
	if h.Cluster.Options.Break != nil {
		h.Cluster.Options.Break(d, e)
	}
}

// noLabel is lvm.LVM.DataStart: simulated volumes have no label.
func noLabel(context.Context, string) (int64, error) { return 0, nil }

// engineVirt has the calls of libvirt that the engine makes. A test of commands supplies the others.
type engineVirt struct {
	deps.Virt
	h *Host
}

// EngineVirt returns a libvirt that has only the calls which the engine makes.
func (h *Host) EngineVirt() deps.Virt { return engineVirt{h: h} }

func (v engineVirt) AbortJob(ctx context.Context, uuid string) error {
	return v.h.AbortJob.Get()(ctx, uuid)
}

func (v engineVirt) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return v.h.AbortBlockJob.Get()(ctx, uuid, target)
}

// Provides lets placement accept every guest.
func (v engineVirt) Provides(context.Context, platform.Virtual) error { return nil }

// SetPaused only suspends, because the engine resumes through sourceVirt.
func (v engineVirt) SetPaused(ctx context.Context, uuid string, _ bool) error {
	return v.h.Virt.Suspend(ctx, v.h.runningName(uuid))
}

// runningName returns the name of a guest that has a status file, or "".
func (h *Host) runningName(uuid string) string {
	h.Cluster.watch.Lock()
	defer h.Cluster.watch.Unlock()
	for name, change := range h.Cluster.runs[h.Name] {
		if change.UUID == uuid {
			return name
		}
	}
	return ""
}
