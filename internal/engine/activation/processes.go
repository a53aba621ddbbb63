package activation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// Processes holds volumes for as long as a program of `virtlvm run` lives. The owner of such a hold names the process,
// so the hold depends on neither the CLI nor this daemon.
type Processes struct {
	Signals    *env.Signals
	Holds      *hold.Table
	Health     *health.Board
	Executor   *executor.Executor
	Resolver   *inventory.Resolver
	Verifier   *Verifier
	Reconciler *Reconciler
	Acquirer   *Acquirer
	Layers     *layers.Guard
	Links      *layers.Links
	Selector   DiskSelector
	Alive      func(pid int, start uint64) bool
	// Publish makes libvirt's pools list the held disks; see pool.Publisher.
	Publish func(ctx context.Context, owner string, d *domain.Domain) error
	Room    Room // optional
}

// Room extends thin volumes for the programs that write them; see thin.Programs.
type Room interface {
	// Provide is called before a program starts.
	Provide(ctx context.Context, owner string)
	// Provided keeps the holds of a program that has exited, until Reclaim has returned.
	Provided(owner string) bool
	Reclaim(ctx context.Context, owner string) error
}

// DiskSelector finds the storage that a process requests.
type DiskSelector interface {
	SelectDisks(context.Context, api.ProcessHoldRequest) ([]domain.Disk, error)
	Sources(context.Context, domain.Disk) ([]domain.Source, error)
	Outdated(context.Context, model.Volume) string
}

// HoldForPID is HoldForProcess for the process that now has a PID.
func (ps *Processes) HoldForPID(ctx context.Context, pid int, req api.ProcessHoldRequest, by string) (api.Command, error) {
	start, err := run.ProcessStart(pid)
	if err != nil {
		return api.Command{}, api.Errorf(api.KindUnsupported, "cannot hold volumes for the calling process: %v; use %s",
			err, api.Advise("virtlvm volume activate VOLUME"))
	}
	return ps.HoldForProcess(ctx, run.Process{PID: pid, Start: start}, req, by)
}

// HoldForProcess acquires all requested volumes or none, and returns the journal row of the request.
func (ps *Processes) HoldForProcess(ctx context.Context, caller run.Process, req api.ProcessHoldRequest, by string) (api.Command, error) {
	if err := ps.Signals.AwaitReady(ctx); err != nil {
		return api.Command{}, err
	}
	return untilUnchanged(ctx, func() (api.Command, error) { return ps.selectAndHold(ctx, caller, req, by) })
}

func (ps *Processes) selectAndHold(ctx context.Context, caller run.Process, req api.ProcessHoldRequest, by string) (api.Command, error) {
	disks, err := ps.Selector.SelectDisks(ctx, req)
	if err != nil {
		return api.Command{}, err
	}
	declared, err := ps.needsOf(ctx, disks)
	if err != nil {
		return api.Command{}, err
	}
	ps.ReleaseExited(ctx)
	var vols []model.Volume
	for _, n := range declared {
		vols = append(vols, n.Volume)
		if ps.Holds.Any(func(h model.Hold) bool { return h.Volume == n.Volume.ID && h.Phase == model.PhaseEnding }) {
			ps.Reconciler.ReconcileVG(ctx, n.Volume.VG)
		}
	}
	p := model.Process{PID: caller.PID, Start: caller.Start, Program: message.Clip(req.Program)}
	argv := slices.Concat([]string{"virtlvm", "run"}, model.Names(vols), []string{"--", p.Program})
	defer ps.Signals.Kick() // the loop starts to watch the process
	return ps.Executor.Record(ctx, by, "run request", argv, vols, func(ctx context.Context) (string, error) {
		all, err := ps.acquire(ctx, Request{Owner: p.Owner()}, disks, declared)
		if err == nil {
			err = ps.Acquirer.checkSharers(ctx, all)
		}
		if err == nil {
			err = ps.Publish(ctx, p.Owner(), &domain.Domain{Disks: disks})
		}
		if err == nil {
			err = ps.Acquirer.announceWrites(ctx, p.Owner(), all)
		}
		if err != nil {
			ps.Acquirer.Rollback(context.WithoutCancel(ctx), all)
			return "", err
		}
		ps.Layers.Watch(ctx, p.Owner())
		if ps.Room != nil {
			ps.Room.Provide(ctx, p.Owner())
		}
		for _, v := range vols {
			if slices.Contains(req.Volumes, v.Name()) && v.Outdated() != "" {
				api.Warn(ctx, api.WarnLeftover, "", "%s", ps.Selector.Outdated(ctx, v))
			}
		}
		return fmt.Sprintf("the volumes are held until %s exits", p), nil
	})
}

// acquire locks the declared images before it reads their headers. Unlike a guest start, it accepts a blank, damaged
// or dangling image, which the program may be about to repair. It returns what it acquired even on error.
func (ps *Processes) acquire(ctx context.Context, t Request, disks []domain.Disk, declared []model.Need) ([]Acquired, error) {
	all, err := ps.Acquirer.acquireMissing(ctx, t, declared, nil)
	if err != nil {
		return all, err
	}
	if err := ps.Links.PrepareForExternalWriter(ctx, t.Owner); err != nil {
		return all, err
	}
	var chains []domain.Disk
	for _, d := range disks {
		sources, err := ps.Selector.Sources(ctx, d)
		if err != nil {
			return all, api.Errorf(api.KindUnknown, "cannot determine the backing chain of %s: %v", d.Source, err)
		}
		d.Source, d.Backing, d.StartupPolicy = sources[0], sources[1:], "optional"
		chains = append(chains, d)
	}
	needs, err := ps.needsOf(ctx, chains)
	if err != nil {
		return all, err
	}
	rest, err := ps.Acquirer.acquireMissing(ctx, t, needs, all)
	return append(all, rest...), err
}

// needsOf returns the managed volumes that disks declare. A volume that appears twice gets the stronger mode, so that
// a backing image can be requested for writing.
func (ps *Processes) needsOf(ctx context.Context, disks []domain.Disk) ([]model.Need, error) {
	images, err := ps.Resolver.Next(ctx, ps.Resolver.Walks(&domain.Domain{Disks: disks}))
	byVolume := map[model.VolumeID]model.Need{}
	for _, im := range images {
		if im.Managed && byVolume[im.Need.Volume.ID].Role.Mode() != model.ModeEX {
			byVolume[im.Need.Volume.ID] = im.Need
		}
	}
	return slices.SortedFunc(maps.Values(byVolume), func(a, b model.Need) int { return strings.Compare(a.Volume.Name(), b.Volume.Name()) }), err
}

func heldByProcess(h model.Hold) bool { return model.IsProcess(h.Owner) && h.Phase == model.PhaseHeld }

// Watching reports whether any process holds a volume.
func (ps *Processes) Watching() bool { return ps.Holds.Any(heldByProcess) }

// exited returns the processes that still have holds although they have exited, by owner.
func (ps *Processes) exited() map[string]model.Process {
	all := map[string]model.Process{}
	for _, h := range ps.Holds.Where(heldByProcess) {
		if p, ok := model.ProcessOf(h.Owner); ok && !ps.Alive(p.PID, p.Start) {
			all[h.Owner] = p
		}
	}
	return all
}

// ReleaseExited releases the holds of the processes that have exited, and requests the deactivation of their volumes.
func (ps *Processes) ReleaseExited(ctx context.Context) {
	exited := ps.exited()
	maps.DeleteFunc(exited, func(owner string, _ model.Process) bool {
		hasRoom := ps.Room != nil && ps.Room.Provided(owner)
		return hasRoom || ps.Layers.Ending(owner, nil)
	})
	if len(exited) == 0 {
		return
	}
	ps.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		_, hasExited := exited[h.Owner]
		return hasExited
	})
	ps.Signals.Kick()
}

// reclaimRoom reduces the thin volumes of a process that has exited. It returns an explanation if one stays larger.
func (ps *Processes) reclaimRoom(ctx context.Context, pid int) []string {
	for owner, p := range ps.exited() {
		if p.PID != pid || ps.Room == nil {
			continue
		}
		if err := ps.Room.Reclaim(context.WithoutCancel(ctx), owner); err != nil {
			return strings.Split(err.Error(), "\n")
		}
	}
	return nil
}

// ReleaseProcess deactivates the volumes of a process that has exited, without waiting for the next pass. It never
// releases those of a live process.
func (ps *Processes) ReleaseProcess(ctx context.Context, pid int) (result api.ProcessRelease, err error) {
	if err := ps.Signals.AwaitReady(ctx); err != nil {
		return result, err
	}
	result.Remaining = ps.reclaimRoom(ctx, pid)
	ps.ReleaseExited(ctx)
	its := func(h model.Hold) bool { p, ok := model.ProcessOf(h.Owner); return ok && p.PID == pid }
	if left := ps.Holds.Where(its); len(left) > 0 {
		if err := ps.Layers.Flush(ctx, left[0].Owner); err != nil {
			result.Remaining = append(result.Remaining, err.Error()+"; virtlvm retries automatically")
			return result, nil //nolint:nilerr // part of the result
		}
		ps.ReleaseExited(ctx)
	}
	// udev briefly opens a device after a writer has closed it, so a second attempt follows once it is closed.
	if left := ps.Holds.Where(its); len(left) > 0 {
		ps.Reconciler.ReconcileOwner(ctx, left[0].Owner)
	}
	if left := ps.Holds.Where(its); len(left) > 0 && ps.Verifier.MustBeClosed(ctx, left[0].Target()) == nil {
		ps.Reconciler.ReconcileOwner(ctx, left[0].Owner)
	}
	for _, h := range ps.Holds.Where(its) {
		reason := cmp.Or(ps.Health.Failure(h.Target()), "it is still held by "+h.Subject())
		result.Remaining = append(result.Remaining, fmt.Sprintf("cannot deactivate %s yet: %s; virtlvm retries automatically", h.Name, reason))
	}
	return result, nil
}
