package guestsync

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/message"
)

// restart marks a start as automatic. The hook then verifies under the lock that it is still due, and counts it.
type restart struct {
	after     registration.Run // never changes
	counted   bool
	cancelled bool // an administrator has stopped the guest meanwhile
}

// Restart starts a guest whose automatic restart is due. A failure is noted in the record, unless it is only because
// a volume is locked or libvirt is down.
func (r *Registry) Restart(ctx context.Context, uuid string) error {
	entry := r.memory(uuid).entry
	if entry.Guest == nil {
		return notRegistered()
	}
	r.Reserve(ctx)
	r.logFailure(uuid, r.updateDefinition(ctx, entry)) // the hook refuses what is outdated

	var recoveryErr error
	if r.memory(uuid).unfinished || r.omitsBacking(ctx, entry.Guest) {
		_, recoveryErr = r.recoverCommands(ctx, uuid)
		if record.Locked(recoveryErr) && r.isRecordHeld(ctx, entry) {
			return recoveryErr // the executor or another host is at work
		}
	}

	counted, err := r.restartWithRecovery(ctx, uuid, recoveryErr)
	if err != nil {
		r.handleFailedRestart(ctx, entry, counted, err)
		return err
	}

	text := DescribeRestart(entry.Name, entry.Guest.Run)
	r.engine.Log.Warn("noticed", "kind", api.EventGuest, "subject", entry.Name, "event", text) // the hook has recorded it in the log
	if r.Restarted != nil {
		r.Restarted(entry.Name, text)
	}
	return nil
}

// DescribeRestart describes the automatic restart of a guest after a run.
func DescribeRestart(guest string, run registration.Run) string {
	return fmt.Sprintf("restarted %s, which last ran on %s (%s)", guest, run.Host.Name, whyEnded(run))
}

// RunBeforeRestart returns the last run of a guest, if this host is starting that guest automatically.
func RunBeforeRestart(r *Registry, uuid string) (_ registration.Run, isRestarting bool) {
	attempt := r.memory(uuid).restart
	if attempt == nil {
		return registration.Run{}, false
	}
	return attempt.after, true
}

// isRecordHeld reports whether a record cannot be locked now, or whether that cannot be determined.
func (r *Registry) isRecordHeld(ctx context.Context, entry registration.Entry) bool {
	return r.engine.Commands.Free(ctx, activation.Owner{}, entry.Volume, model.RoleMirror) != nil
}

// restartWithRecovery starts a guest. If the hook does not admit it, an interrupted command may be the cause, so it
// recovers that and tries once more. recoveryErr is the error of a recovery that has already failed, or nil. The error of
// a recovery replaces that of a start which was not admitted.
func (r *Registry) restartWithRecovery(ctx context.Context, uuid string, recoveryErr error) (counted bool, err error) {
	counted, startErr := r.attemptRestart(ctx, uuid)
	if startErr == nil || counted {
		return counted, startErr
	}
	if recoveryErr != nil {
		return false, recoveryErr
	}

	found, err := r.recoverCommands(ctx, uuid)
	if err != nil {
		return false, err
	}
	if !found {
		return false, startErr
	}
	return r.attemptRestart(ctx, uuid)
}

// handleFailedRestart notes a failure in the record, unless its outcome is open or somebody else has the guest's disks.
func (r *Registry) handleFailedRestart(ctx context.Context, entry registration.Entry, counted bool, failure error) {
	kind := api.KindOf(failure)
	if kind == api.KindUnreachable || kind == api.KindUnknown || r.inTransition(entry.UUID) {
		return
	}
	if !counted && r.disksLocked(ctx, entry) {
		return
	}

	if err := r.countFailure(ctx, entry, counted, failure); !record.Locked(err) {
		r.logFailure(entry.UUID, err)
	}
}

// Restarting reports whether this host is starting a guest automatically.
func (r *Registry) Restarting(uuid string) bool { return r.memory(uuid).restart != nil }

// CancelRestart makes the failure of a start on this host count as a deliberate stop, so that no host tries again. That matters for an
// automatic restart, and for the start of a guest that is wanted already. inProgress reports an automatic restart.
func (r *Registry) CancelRestart(uuid string) (inProgress bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.guests[uuid]
	if g == nil {
		return false
	}
	g.cancelled = g.prepared > 0
	if g.restart == nil {
		return false
	}
	g.restart.cancelled = true
	return true
}

func (r *Registry) isRestartCancelled(uuid string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.guests[uuid]
	if g == nil {
		return false
	}
	return g.cancelled || (g.restart != nil && g.restart.cancelled)
}

// FailedToStart reports whether the latest start or arrival of a guest on this host is recent, and has produced no QEMU.
func (r *Registry) FailedToStart(uuid string, within time.Duration) bool {
	prepared := r.memory(uuid).prepared
	return prepared > 0 && r.engine.Uptime()-prepared < within
}

// notePrepared remembers the uptime of a registered guest's prepare hook. 0 says that QEMU has started since.
func (r *Registry) notePrepared(uuid string, uptime time.Duration) {
	if r.memory(uuid).entry.Guest != nil {
		r.withGuest(uuid, func(g *guestMemory) {
			g.prepared = uptime
			g.cancelled = false
		})
	}
}

// attemptRestart starts a guest, and marks the start as automatic for the hook. counted is set if the hook has admitted it.
func (r *Registry) attemptRestart(ctx context.Context, uuid string) (counted bool, err error) {
	attempt := &restart{}
	r.withGuest(uuid, func(g *guestMemory) {
		if g.entry.Guest != nil {
			attempt.after = g.entry.Guest.Run
		}
		g.restart = attempt
	})

	err = r.Libvirt.Start(ctx, uuid)

	r.withGuest(uuid, func(g *guestMemory) {
		g.restart = nil
		counted = attempt.counted // the hook sets it under the same mutex
	})
	if err != nil {
		return counted, api.WrapError(api.KindOf(err), message.HookCause(err.Error()), err)
	}
	return counted, nil
}

// whyEnded returns the reason for the end of a run that is being restarted.
func whyEnded(run registration.Run) string {
	if run.Open {
		return registration.EndHostFailed
	}
	if run.SavedOn() != "" {
		return registration.EndHostShutdown
	}
	return run.End
}

// countFailure records a failed restart, if the hook has admitted it or it is still due.
func (r *Registry) countFailure(ctx context.Context, entry registration.Entry, counted bool, failure error) error {
	table, err := r.Hosts(ctx, entry.Volume.VG)
	if err != nil {
		return err
	}
	return r.Change(ctx, entry.UUID, func(guest *registration.Guest) error {
		if counted || guest.Condition(table) == registration.Due {
			guest.Run.Refuse(r.engine.Host, api.OneLine(failure.Error()), counted)
		}
		return nil
	})
}

// disksLocked reports whether somebody else holds or writes a disk of a guest, or whether that cannot be determined.
func (r *Registry) disksLocked(ctx context.Context, entry registration.Entry) bool {
	local, err := r.files.read(entry.UUID, entry.Name)
	if err != nil || local.domain == nil {
		return false
	}

	// After any other error, the images that were found still count.
	images, err := r.engine.Resolver.Next(ctx, r.engine.Resolver.Walks(local.domain))
	if kind := api.KindOf(err); kind == api.KindLocking || kind == api.KindStuck {
		return true
	}

	for _, image := range images {
		if !image.Managed {
			continue
		}
		if r.engine.Commands.Free(ctx, registryWork(entry.UUID), image.Need.Volume, image.Role) != nil {
			return true
		}
		if r.engine.Commands.Acquirer.CanShare(ctx, image.Need.Volume, image.Role) != nil {
			return true
		}
	}
	return false
}
