package deps

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

// ConfirmReference follows a new reference to a volume in a definition or an overlay. It fails if a deletion that has missed
// the reference has removed the volume, or still could; see decision 71.
func (d Deps) ConfirmReference(ctx context.Context, w activation.Work, name string, id model.VolumeID) error {
	view.Refresh(ctx)
	v, err := LookupPlanned(ctx, d.Engine, name, id)
	if err != nil || v.Template() {
		return err
	}
	if record.Locked(d.Engine.Free(ctx, w, v, model.RoleReadOnly)) && !d.Holds(w, v) {
		lock, unread := d.Locks.Show(ctx, name)
		tolerate.Log(ctx, "determine who has locked a volume", unread) // a deletion needs an answer from this host too
		if slices.ContainsFunc(lock.Hosts, func(h api.LockHost) bool { return h.Use == api.UseCommand }) {
			return InUse("another command has locked %s exclusively; wait for it, and repeat this one", name)
		}
	}
	tag := []string{model.TagReferenced}
	err = errors.Join(d.Engine.Retag(ctx, w, v, tag, nil), d.Engine.Retag(ctx, w, v, nil, tag))
	if IsNotFound(err) || Retryable(ctx, err) {
		return err
	}
	return nil // the VG cannot be changed, or another command has changed the tag at the same time
}
