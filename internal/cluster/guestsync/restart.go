package guestsync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
)

// restart marks a start as automatic. The hook then verifies under the lock that it is still due, and counts it.
type restart struct{ counted bool }

// Restart starts a guest whose automatic restart is due. A failure is noted in the record, unless it is only because
// a volume is locked or libvirt is down.
func (r *Registry) Restart(ctx context.Context, uuid string) error {
	e := r.memory(uuid).entry
	if e.Guest == nil {
		return api.NewError(api.KindNotFound, "the guest is not registered")
	}
	r.logFailure(uuid, errors.Join(r.dropOutdatedImage(ctx, e), r.installDefinition(ctx, e))) // the hook refuses what is outdated
	var unrecovered error
	if r.memory(uuid).unfinished || r.omitsBacking(ctx, e.Guest) {
		if _, unrecovered = r.recoverCommands(ctx, uuid); record.Locked(unrecovered) && r.engine.Commands.Free(ctx, activation.Work{}, e.Volume, model.RoleMirror) != nil {
			return unrecovered // the executor or another host is at work
		}
	}
	counted, failed := r.attemptRestart(ctx, uuid)
	if failed != nil && !counted && unrecovered == nil {
		var found bool
		if found, unrecovered = r.recoverCommands(ctx, uuid); found && unrecovered == nil {
			counted, failed = r.attemptRestart(ctx, uuid)
		}
	}
	if failed != nil && !counted && unrecovered != nil {
		failed = unrecovered
	}
	switch kind := api.KindOf(failed); {
	case failed == nil:
		text := fmt.Sprintf("restarted %s, which last ran on %s (%s)", e.Name, e.Guest.Run.Host.Name, whyEnded(e.Guest.Run))
		r.engine.Health.Event(api.EventGuest, e.Name, text)
		if r.Restarted != nil {
			r.Restarted(e.Name, text)
		}
		return nil
	case kind == api.KindUnreachable, kind == api.KindUnknown, r.inTransition(uuid):
	case !counted && r.disksLocked(ctx, e):
		r.logFailure(uuid, r.yieldToOlderRelease(ctx, e))
	default:
		if err := r.countFailure(ctx, e, counted, failed); !record.Locked(err) {
			r.logFailure(uuid, err)
		}
	}
	return failed
}

// Restarting reports whether this host is starting a guest automatically.
func (r *Registry) Restarting(uuid string) bool { return r.memory(uuid).restart != nil }

// FailedToStart reports whether the latest start or arrival of a guest on this host is recent, and has produced no QEMU.
func (r *Registry) FailedToStart(uuid string, within time.Duration) bool {
	prepared := r.memory(uuid).prepared
	return prepared > 0 && r.engine.Uptime()-prepared < within
}

func (r *Registry) notePrepared(uuid string, uptime time.Duration) {
	if r.memory(uuid).entry.Guest != nil {
		r.withGuest(uuid, func(g *guestMemory) { g.prepared = uptime })
	}
}

// attemptRestart starts a guest. counted is set if the hook has admitted it.
func (r *Registry) attemptRestart(ctx context.Context, uuid string) (counted bool, failed error) {
	attempt := &restart{}
	r.withGuest(uuid, func(g *guestMemory) { g.restart = attempt })
	if failed = r.Libvirt.Start(ctx, uuid); failed != nil {
		failed = api.WrapError(api.KindOf(failed), message.HookCause(failed.Error()), failed)
	}
	r.withGuest(uuid, func(g *guestMemory) { g.restart, counted = nil, attempt.counted })
	return counted, failed
}

func whyEnded(run registration.Run) string {
	if run.Open {
		return registration.EndHostFailed
	}
	if run.SavedOn() != "" {
		return registration.EndHostShutdown
	}
	return run.End
}

func (r *Registry) countFailure(ctx context.Context, e registration.Entry, counted bool, failed error) error {
	table, err := r.Hosts(ctx, e.Volume.VG)
	if err != nil {
		return err
	}
	return r.Change(ctx, e.UUID, func(g *registration.Guest) error {
		if counted || g.Condition(table) == registration.Due {
			g.Run.Refuse(r.engine.Host, api.OneLine(failed.Error()), counted)
		}
		return nil
	})
}

// disksLocked reports whether somebody else holds or writes a disk of a guest, or whether that cannot be determined.
func (r *Registry) disksLocked(ctx context.Context, e registration.Entry) bool {
	local, err := r.files.read(e.UUID, e.Name)
	if err != nil || local.domain == nil {
		return false
	}
	images, err := r.engine.Resolver.Next(ctx, r.engine.Resolver.Walks(local.domain))
	kind := api.KindOf(err)
	return kind == api.KindLocking || kind == api.KindStuck || slices.ContainsFunc(images, func(im inventory.Image) bool {
		return im.Managed && (r.engine.Commands.Free(ctx, registryWork(e.UUID), im.Need.Volume, im.Role) != nil ||
			r.engine.Commands.Acquirer.CanShare(ctx, im.Need.Volume, im.Role) != nil)
	})
}

// yieldToOlderRelease cancels the restart of a guest that runs without holding its record, on a host with an older release. That
// host would not record a deliberate stop.
func (r *Registry) yieldToOlderRelease(ctx context.Context, e registration.Entry) error {
	for host, err := range r.Watchdogs(ctx, e.Volume.VG) {
		if !api.Outdated(err) {
			continue
		}
		if there, err := api.CallGuest.Do(ctx, r.engine.Remote, host, api.GuestQuery{UUID: e.UUID}); err != nil || !there.Present {
			continue
		}
		return r.Change(ctx, e.UUID, func(g *registration.Guest) error {
			g.Run.Close(registration.EndUnmanaged)
			return nil
		})
	}
	return nil
}
