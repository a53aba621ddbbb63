package guestsync

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/statesync"
)

// CheckMember refuses a host that was removed from the cluster. It runs LVM only if the last survey has said so.
func (r *Registry) CheckMember(ctx context.Context) error {
	if r.engine.Scope.CheckMember() != nil {
		r.engine.Lockspaces.Survey(ctx)
	}
	return r.engine.Scope.CheckMember()
}

// DropNotices deletes the notices for a removed host, and the records that existed only for them. It goes on after an error.
func (r *Registry) DropNotices(ctx context.Context, host string) error {
	volumes, err := r.engine.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return err
	}

	var errs []error
	for _, volume := range volumes {
		uuid, _ := volume.HasTagOf(model.TagRecord)
		if statesync.CheckUUID(uuid) != nil { // it is not a record
			continue
		}

		var notices []string
		for _, tag := range []string{model.TagDeleted + host, model.TagRenamed + host} {
			if volume.HasTag(tag) {
				notices = append(notices, tag)
			}
		}
		if len(notices) > 0 {
			errs = append(errs, r.engine.Editor.Retag(ctx, registryWork(uuid), volume, nil, notices))
		}

		// A record without notices may have lost them just before a crash.
		_, deleting := volume.HasTagOf(model.TagDeleting)
		if !deleting && !volume.HasTag(model.TagRegistered) {
			r.logFailure(uuid, r.removeIfEmpty(ctx, uuid))
		}
	}
	return errors.Join(errs...)
}

// removeIfEmpty removes a record that has neither sections nor notices. The command that has posted the notices may still hold
// the record, and will not remove it, so the next applyNotices tries a locked record again.
func (r *Registry) removeIfEmpty(ctx context.Context, uuid string) error {
	return r.inTurn(ctx, uuid, func() error {
		defer r.releaseRecord(ctx, uuid)
		err := r.records.RemoveIfEmpty(ctx, registryWork(uuid), uuid)
		if record.Locked(err) {
			r.unremoved.Store(uuid, true)
			return nil
		}
		r.unremoved.Delete(uuid)
		return err
	})
}
