package guestsync

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// recoverCommands finishes the interrupted commands of a guest outside of a command, so their warnings become events.
func (r *Registry) recoverCommands(ctx context.Context, uuid string) (found bool, err error) {
	name := cmp.Or(r.memory(uuid).entry.Name, uuid)
	ctx = api.WithWarnings(ctx, func(warning api.Warning) {
		r.engine.Health.Event(api.EventGuest, name, "guest "+name+": "+warning.Message)
	})

	found, err = r.Recover(ctx, uuid)
	if err != nil {
		r.engine.Log.Warn("cannot finish the interrupted command of a guest", "guest", name, "err", err)
	}
	return found, err
}

// recoverLater schedules the recovery of a guest whose disks the hook is about to refuse. A hook cannot call libvirt.
func (r *Registry) recoverLater(uuid string, disks []model.Volume) {
	blocked := slices.ContainsFunc(disks, func(v model.Volume) bool {
		_, incomplete := v.HasTagOf(model.TagIncomplete)
		return incomplete || v.Retired() || v.HasSwitchOf(uuid)
	})
	if blocked {
		r.scheduleRecovery(uuid)
	}
}

// scheduleRecovery lets the registry's loop finish the interrupted commands of a guest.
func (r *Registry) scheduleRecovery(uuid string) {
	if r.Restarting(uuid) { // Restart does its own recovery
		return
	}

	select {
	case r.refused <- uuid:
	default: // the next start tries again
	}
}

// Overrule precedes the recovery of a command that a host has left unfinished. libvirt or the command may have changed the
// definition there, which must not count as an edit when the host returns. Overrule also brings this host's copy up to date.
func (r *Registry) Overrule(ctx context.Context, rec model.Volume, host string) error {
	uuid, _ := rec.HasTagOf(model.TagRecord)
	if !rec.HasTag(model.TagRegistered) {
		return nil
	}

	if host != r.engine.Host {
		add := []string{model.TagOverruled + host}
		del := []string{model.TagEdited + host}
		if err := r.engine.Editor.Retag(ctx, registryWork(uuid), rec, add, del); err != nil {
			return err
		}
		hasReturned := slices.Contains(r.hosts.others(ctx, rec.VG, retryPause), host)
		if hasReturned { // it must remove the tag now, so that its later edits count
			r.notify(ctx, rec.VG, syncRequest{UUID: uuid, Scan: true})
		}
	}

	if r.memory(uuid).entry.Guest == nil { // the daemon has only just started
		r.Scan(ctx, rec.VG)
	}
	return r.Refresh(ctx, uuid)
}
