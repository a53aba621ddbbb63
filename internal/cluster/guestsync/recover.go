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
	found, err = r.Recover(api.WithWarnings(ctx, func(w api.Warning) { r.engine.Health.Event(api.EventGuest, name, "guest "+name+": "+w.Message) }), uuid)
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
	if blocked && r.memory(uuid).restart == nil {
		select {
		case r.refused <- uuid:
		default: // the next start tries again
		}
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
		if err := r.engine.Editor.Retag(ctx, registryWork(uuid), rec, []string{model.TagOverruled + host}, []string{model.TagEdited + host}); err != nil {
			return err
		}
		if slices.Contains(r.hosts.others(ctx, rec.VG, retryPause), host) { // it has returned, and its later edits must count
			r.notify(ctx, rec.VG, syncRequest{UUID: uuid, Scan: true})
		}
	}
	if r.memory(uuid).entry.Guest == nil { // the daemon has only just started
		r.Scan(ctx, rec.VG)
	}
	return r.Refresh(ctx, uuid)
}
