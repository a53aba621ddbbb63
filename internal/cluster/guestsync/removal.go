package guestsync

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// CheckMember refuses a host that was removed from the cluster. It runs LVM only if the last survey has said so.
func (r *Registry) CheckMember(ctx context.Context) error {
	if r.engine.Scope.CheckMember() != nil {
		r.engine.Lockspaces.Survey(ctx)
	}
	return r.engine.Scope.CheckMember()
}

// DropNotices deletes the notices for a removed host, and the records that existed only for them.
func (r *Registry) DropNotices(ctx context.Context, host string) (failed error) {
	all, err := r.engine.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		uuid, _ := v.HasTagOf(model.TagRecord)
		if checkUUID(uuid) != nil {
			continue
		}
		notices := slices.DeleteFunc([]string{model.TagDeleted + host, model.TagRenamed + host}, func(tag string) bool { return !v.HasTag(tag) })
		if len(notices) > 0 {
			failed = errors.Join(failed, r.engine.Editor.Retag(ctx, registryWork(uuid), v, nil, notices))
		}
		// A record without notices may have lost them just before a crash.
		if _, deleting := v.HasTagOf(model.TagDeleting); !deleting && !v.HasTag(model.TagRegistered) {
			r.logFailure(uuid, r.removeIfEmpty(ctx, uuid))
		}
	}
	return failed
}

func (r *Registry) removeIfEmpty(ctx context.Context, uuid string) error {
	return r.inTurn(ctx, uuid, func() error {
		defer r.releaseRecord(ctx, uuid)
		err := r.records.RemoveIfEmpty(ctx, registryWork(uuid), uuid)
		if record.Locked(err) { // by a command, or by another host that does the same
			return nil
		}
		return err
	})
}
