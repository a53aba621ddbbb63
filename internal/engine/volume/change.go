package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// lockForChange acquires the VG lock for a metadata change and rereads the volume.
func (ed *Editor) lockForChange(ctx context.Context, v model.Volume) (now model.Volume, unlock func(), err error) {
	if err := ed.Scope.CheckMutable(v.VG); err != nil {
		return now, nil, err
	}
	release, err := ed.Queues.Lock(ctx, v.VG)
	if err != nil {
		return now, nil, err
	}
	defer func() {
		if unlock == nil { // the caller has not taken over
			release()
		}
	}()
	now, err = ed.reread(context.WithoutCancel(ctx), v)
	if err != nil {
		return now, nil, err
	}
	return now, release, nil
}

// reread returns the current metadata of a volume. The caller holds the VG lock.
func (ed *Editor) reread(ctx context.Context, v model.Volume) (model.Volume, error) {
	now, found, err := ed.Catalog.FindLocked(ctx, v.VG, v.LV)
	if err == nil && (!found || now.ID != v.ID) {
		err = noLongerExists(v)
	}
	return now, err
}

func noLongerExists(v model.Volume) error {
	return api.Errorf(api.KindNotFound, "volume %s (UUID %s) no longer exists", v.Name(), v.ID.LV)
}

// Resize sets the size of a volume that the command or a guest holds exclusively. Shrinking requires that only the
// command holds it and that it is closed. An error of kind unknown means that the size no longer matches v or that LVM
// is still running.
func (ed *Editor) Resize(ctx context.Context, w activation.Owner, v model.Volume, size int64) error {
	return ed.ResizeFor(w.Context(ctx), w.ID(), v, size)
}

// ResizeFor is Resize for any owner of a hold.
func (ed *Editor) ResizeFor(ctx context.Context, owner string, v model.Volume, size int64) error {
	now, unlock, err := ed.lockForChange(ctx, v)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	if now.Size == size {
		return nil
	}
	if now.Size != v.Size { // an intended extension could truncate it
		return api.Errorf(api.KindUnknown, "the size of %s changed during the operation", v.Name())
	}
	if err := ed.resizable(ctx, owner, now, size < now.Size); err != nil {
		return err
	}
	e, err := ed.Executor.Begin(ctx, "resize", lvm.ResizeCmd(v.Name(), size, size < now.Size), []model.Volume{v}, journal.HoldChange{}, executor.Journalled)
	if err != nil {
		return err
	}
	if e.TimedOut() {
		ed.Executor.Finish(ctx, e, false, "unknown until the command exits")
		return api.Errorf(api.KindUnknown, "%v; virtlvm checks the result when the command exits", e.Err)
	}
	now, found, err := ed.Catalog.FindLocked(ctx, v.VG, v.LV)
	if err != nil {
		ed.Executor.Finish(ctx, e, false, "cannot verify the result: "+err.Error())
		return api.Errorf(api.KindUnknown, "cannot determine whether %s was resized: %v", v.Name(), err)
	}
	done := found && now.Size == size
	ed.Executor.Finish(ctx, e, done, fmt.Sprintf("%s has %d bytes", v.Name(), now.Size))
	switch {
	case done:
		return nil
	case e.Err != nil:
		return api.NewError(executor.KindOf(e.Err), api.OneLine(e.Err.Error()))
	}
	return api.Errorf(api.KindInternal, "cannot resize %s: LVM reported success, but the volume does not have the requested size", v.Name())
}

// resizable checks the preconditions of Resize. The caller holds the VG lock.
func (ed *Editor) resizable(ctx context.Context, owner string, v model.Volume, shrink bool) error {
	now, err := ed.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	if a := now.OfVolume(v); !a.Is(model.ModeEX) {
		return api.Errorf(api.KindInUse, "cannot resize %s: it is not held exclusively on this host (%s)", v.Name(), a)
	}
	holds := ed.Holds.HoldsOf(v.ID)
	ours := func(h model.Hold) bool { return h.Owner == owner }
	users := func(h model.Hold) bool {
		isWritingGuest := model.IsGuest(h.Owner) && h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
		return ours(h) || isWritingGuest
	}
	if !slices.ContainsFunc(holds, users) {
		return api.Errorf(api.KindInUse, "cannot resize %s: it is not held by %s or by a guest on this host",
			v.Name(), model.Hold{Owner: owner}.Subject())
	}
	if !shrink {
		return nil
	}
	for _, h := range holds {
		if !ours(h) {
			return api.Errorf(api.KindInUse, "cannot shrink %s while it is used on this host by %s", v.Name(), h.Subject())
		}
	}
	return ed.Verifier.MustBeClosed(ctx, v)
}
