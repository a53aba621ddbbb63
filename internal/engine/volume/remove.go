package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// Remove removes a volume after rechecking that it is expendable, closed and has no other owner. An error of kind
// not-found means that it is gone, and one of kind unknown that its tags no longer match v.
func (ed *Editor) Remove(ctx context.Context, w activation.Owner, v model.Volume) error {
	ctx = w.Context(ctx)
	now, err := ed.Catalog.Lookup(ctx, v.Name())
	if err == nil && now.ID != v.ID {
		err = api.Errorf(api.KindNotFound, "%s was replaced by a different volume", v.Name())
	}
	if err != nil {
		return err
	}
	// The exclusive lock keeps others out until the volume is gone.
	if now, err = ed.Commands.Acquire(ctx, w, v.Name(), model.RoleWritable); err != nil {
		return err
	}
	if err := ed.Inspector.Expendable(ctx, now, true); err != nil {
		return err
	}
	if now, err = ed.Catalog.Lookup(ctx, v.Name()); err != nil { // a tag can be changed without the volume's lock
		return err
	}
	if !slices.Equal(now.TagsExceptMemory(), v.TagsExceptMemory()) {
		return api.Errorf(api.KindUnknown, "the tags of %s changed during the operation", v.Name())
	}
	if err := ed.remove(context.WithoutCancel(ctx), w, now, func(now model.Volume) bool { return now.ID == v.ID }); err != nil {
		return err
	}
	ed.Log.Info("removed a volume", "volume", v.Name(), "uuid", v.ID.LV, "command", w.Key)
	return ed.removed(ctx, w)
}

// RemoveIdle removes an expendable volume without activating it, which would take longer than the removal. lvremove
// acquires the volume's lock itself, and acts only if the VG is unchanged since v was listed. After any obstacle
// the volume remains: the caller then acquires it and calls Remove, which explains the refusal.
func (ed *Editor) RemoveIdle(ctx context.Context, w activation.Owner, v model.Volume) (removed bool, _ error) {
	if v.VGSequence == 0 || !ed.Commands.Locks.For(v.VG).Capabilities().Lockd || len(ed.Holds.HoldsOf(v.ID)) > 0 {
		return false, nil
	}
	if v.Template() { // a new overlay is certain to be seen only under the exclusive lock
		return false, nil
	}
	ctx = w.Context(ctx)
	expendable := func() error { return ed.Inspector.Expendable(ctx, v, true) }
	if ed.Scope.CheckMutable(v.VG) != nil || ed.Inspector.onceExpendable(ctx, v, expendable) != nil {
		return false, nil
	}
	unlock, err := ed.Queues.Lock(ctx, v.VG)
	if err != nil {
		return false, err
	}
	defer unlock()
	devices, err := ed.Inspector.LVM.Devices()
	if _, active := devices[v.ID.DMUUID()]; err != nil || active || len(ed.Holds.HoldsOf(v.ID)) > 0 {
		return false, err
	}
	vols := []model.Volume{v}
	result := ed.lvremove(context.WithoutCancel(ctx), vols, lvm.RemoveUnchangedCmd(v.Name(), v.VGSequence))
	if result.notRun != nil || result.unread != nil {
		return false, result.errorFor(vols)
	}
	if len(result.left) > 0 {
		return false, nil
	}
	ed.Log.Info("removed a volume", "volume", v.Name(), "uuid", v.ID.LV, "command", w.Key)
	return true, nil
}

// RemoveIncomplete removes an incomplete volume that the command created, if it exists. The volume must carry the command's
// tags, be closed, have no other owner and be unreferenced on all hosts. The optional wipe is called once these
// conditions are met.
func (ed *Editor) RemoveIncomplete(ctx context.Context, w activation.Owner, name string, wipe func(model.Volume) error) error {
	if err := ed.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	ctx = w.Context(ctx)
	v, err := ed.Catalog.Lookup(ctx, name)
	if inventory.IsGone(err) {
		return ed.removed(ctx, w)
	}
	if err != nil {
		return err
	}
	if v.HasTag(model.TagCommand+w.Key) && v.IncompleteByOther(w.Key) {
		return api.NewError(api.KindForbidden, name+" was kept, because another command has started to write it")
	}
	if !createdBy(v, w.Key) {
		return api.Errorf(api.KindForbidden, "%s does not have the tags of command %s and was not removed", name, w.Key)
	}
	if err := ed.Scope.CheckMutable(v.VG); err != nil {
		return err
	}
	if err := ed.recoverHold(ctx, w, v); err != nil {
		return err
	}
	if err := ed.Inspector.unreferenced(ctx, v); err != nil {
		return err
	}
	view.Refresh(ctx)
	// The exclusive lock keeps others out until the volume is gone.
	if v, err = ed.Commands.Acquire(ctx, w, name, model.RoleMirror); err != nil {
		return err
	}
	if wipe != nil && createdBy(v, w.Key) {
		if err = ed.SoleUser(ctx, w, v); err == nil {
			err = wipe(v)
		}
		if err != nil {
			return err
		}
	}
	if err := ed.remove(context.WithoutCancel(ctx), w, v, func(v model.Volume) bool { return createdBy(v, w.Key) }); err != nil {
		return err
	}
	ed.Log.Info("removed an incomplete volume", "volume", v.Name(), "command", w.Key)
	return ed.removed(ctx, w)
}

// RemoveOwned removes a guest's record or snapshot layer, or the command's scratch volume, if it still exists. The caller
// has verified that nothing depends on it. The command keeps its other holds.
func (ed *Editor) RemoveOwned(ctx context.Context, w activation.Owner, v model.Volume) error {
	ctx = w.Context(ctx)
	var err error
	isOwn := func(h model.Hold) bool { return h.Owner == w.ID() && h.Phase == model.PhaseHeld }
	if !v.HasTag(model.TagScratch) || !slices.ContainsFunc(ed.Holds.HoldsOf(v.ID), isOwn) {
		_, err = ed.Commands.Acquire(ctx, w, v.Name(), model.RoleMirror)
	}
	if err == nil {
		err = ed.remove(context.WithoutCancel(ctx), w, v, func(now model.Volume) bool {
			_, owned := now.OwningGuest()
			return owned || now.HasTag(model.TagScratch) && now.HasTag(model.TagCommand+w.Key)
		})
	}
	if err != nil && !inventory.IsGone(err) {
		return err
	}
	ed.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == w.ID() && h.Volume == v.ID })
	ed.Log.Info("removed a volume", "volume", v.Name(), "uuid", v.ID.LV, "command", w.Key)
	return nil
}

// removed releases a command's holds after a removal. A delayed release is left to reconciliation and is not an error.
func (ed *Editor) removed(ctx context.Context, w activation.Owner) error {
	err := ed.Commands.ReleaseHolds(ctx, w.Key)
	if api.KindOf(err) != api.KindInUse {
		return err
	}
	ed.Log.Warn("command removed its volume but has not released all holds yet", "command", w.Key, "err", err)
	return nil
}

// remove removes an exclusively held volume if it still satisfies may.
func (ed *Editor) remove(ctx context.Context, w activation.Owner, v model.Volume, may func(model.Volume) bool) error {
	_, err := ed.removeHeld(ctx, w, []model.Volume{v}, func(_, now model.Volume) (bool, error) {
		if now.LV == "" {
			return false, nil
		}
		if now.ID != v.ID || !may(now) {
			return false, changedMeanwhile(v)
		}
		return true, nil
	})
	return err
}
