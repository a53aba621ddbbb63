package daemon

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/service/pace"
	"virtlvm/internal/service/thin"
)

// guestMonitors returns the function that passes each observation to the monitors of the guests' disks.
func (d *Daemon) guestMonitors(e *engine.Engine) func(context.Context, running.Snapshot) {
	growth := d.newThinMonitor(e)
	programs := d.newThinPrograms(e, growth)
	e.Processes.Room = programs
	pacer := &pace.Pacer{Libvirt: d.virt, Event: e.Health.Event, Log: d.Log, Commanded: func(ctx context.Context, uuid string) bool {
		return d.Commands().WorksOn(ctx, model.VolumeID{LV: uuid})
	}}
	return func(ctx context.Context, s running.Snapshot) {
		growth.Update(ctx, s)
		programs.Update(ctx)
		pacer.Update(ctx, s)
	}
}

// newThinPrograms wires the extension of thin volumes under `virtlvm run`.
func (d *Daemon) newThinPrograms(e *engine.Engine, monitor *thin.Monitor) *thin.Programs {
	reduce := func(ctx context.Context, owner string, v model.Volume, size int64) error {
		ctx = executor.WithCause(ctx, &executor.Cause{Text: "unused room of " + model.Hold{Owner: owner}.Subject()})
		v, err := e.Extender.Describe(ctx, v)
		if err != nil || v.Size <= size {
			return err
		}
		if shared := d.Deps(); shared.ZeroFirst(ctx, v.VG) {
			if err := shared.Zeroer().ZeroRange(ctx, v, size); err != nil {
				return err
			}
		}
		return e.Editor.ResizeFor(ctx, owner, v, size)
	}
	return &thin.Programs{
		Monitor: monitor, Holds: e.Holds.Where, Alive: e.Processes.Alive, Latest: e.Catalog.Latest,
		MustBeClosed: e.Verifier.MustBeClosed, Reduce: reduce,
	}
}

// newThinMonitor wires the monitor that extends qcow2 volumes.
func (d *Daemon) newThinMonitor(e *engine.Engine) *thin.Monitor {
	resolver := e.Resolver.Disks.Resolver
	device := func(v model.Volume) string { return resolver.Root + "/dev/" + v.Name() }
	return &thin.Monitor{
		Libvirt: d.virt, Volumes: e.Extender, Health: e.Health, Log: d.Log, Resolve: resolver.Resolve,
		Written: d.Guests.Written, AbortMigration: e.Monitor.AbortMigration,
		Policy: func() capacity.Policy { return d.Settings.Current().Thin },
		Free:   func(vg string) int64 { return e.Catalog.KnownSpace(lvm.VG{Name: vg}).Free },
		Space: func(ctx context.Context, vg string) (capacity.Group, error) {
			if _, err := e.Catalog.Inventory(ctx, vg); err != nil {
				return capacity.Group{}, err
			}
			return e.Catalog.Space(ctx, vg)
		},
		Status: func(g running.Guest) (*domain.Domain, error) {
			doc, err := e.Tracker.ReadStatus(g)
			return doc.Domain, err
		},
		Header: func(ctx context.Context, v model.Volume) (storage.Header, error) {
			return storage.ReadHeader(ctx, device(v), storage.Qcow2)
		},
		Usage: func(ctx context.Context, v model.Volume) (storage.Usage, error) {
			return storage.ReadUsage(ctx, device(v))
		},
	}
}
