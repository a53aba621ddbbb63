// Package volume inspects, creates, changes and removes volumes for long-running commands.
package volume

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Editor creates, resizes, tags and removes volumes for commands.
type Editor struct {
	*env.Env
	Signals   *env.Signals
	Holds     *hold.Table
	Queues    *executor.Queues
	Executor  *executor.Executor
	Scope     *locking.Scope
	Observer  *inventory.Observer
	Catalog   *inventory.Catalog
	Verifier  *activation.Verifier
	Commands  *activation.Commands
	Inspector *Inspector

	taggings batch.Queue[*tagging]
	removals batch.Queue[*removal]
}

// Create creates a volume that is tagged as incomplete and held exclusively by the command. It reuses a volume that the
// same command created, and refuses any other of that name.
func (ed *Editor) Create(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error) {
	return ed.CreateComplete(ctx, w, name, size, append([]string{model.TagIncomplete + w.Key}, tags...)...)
}

// CreateComplete is Create without the incomplete tag, for a volume whose state is tracked elsewhere.
func (ed *Editor) CreateComplete(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error) {
	if err := ed.Signals.AwaitReady(ctx); err != nil {
		return model.Volume{}, err
	}
	if err := ed.Commands.CatchUp(ctx, w); err != nil {
		return model.Volume{}, err
	}
	ctx = w.Context(ctx)
	vg, lv, err := lvm.SplitName(name)
	if err != nil {
		return model.Volume{}, err
	}
	if _, _, err := ed.Catalog.ExtentSize(ctx, vg); err != nil {
		return model.Volume{}, err
	}
	v, created, err := ed.create(ctx, w, vg, lv, size, tags)
	if err != nil {
		return v, err
	}
	// An existing volume may have been extended, and a thin one may have been sized for other free space.
	isTooSmall := v.Size < size && !v.Thin()
	if isTooSmall || (created && v.Size != size) {
		return v, api.Errorf(api.KindInternal, "%s was created with the wrong size: expected %d bytes, found %d", name, size, v.Size)
	}
	if created {
		ed.Commands.NoteAcquired(ctx, w, v)
		return v, nil
	}
	return ed.Commands.Acquire(ctx, w, name, model.RoleMirror)
}

// create reports whether lvcreate has just activated the volume exclusively; otherwise it must still be acquired.
func (ed *Editor) create(ctx context.Context, w activation.Owner, vg, lv string, size int64, tags []string) (model.Volume, bool, error) {
	unlock, err := ed.Queues.Lock(ctx, vg)
	if err != nil {
		return model.Volume{}, false, err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	v, existed, err := ed.Catalog.FindLocked(ctx, vg, lv)
	if err == nil && !existed {
		v, err = ed.lvcreate(ctx, w, model.Volume{VG: vg, LV: lv, Size: size}, append([]string{model.TagCommand + w.Key}, tags...))
	}
	incomplete := model.TagIncomplete + w.Key
	if err == nil && (!v.HasTag(model.TagCommand+w.Key) || v.HasTag(incomplete) != slices.Contains(tags, incomplete)) {
		return v, false, api.Errorf(api.KindInUse, "%s already exists; choose another name", v.Name())
	}
	now, unusable := ed.Observer.Observe(ctx)
	if unusable == nil {
		unusable = now.Usable(vg)
	}
	if err == nil && (!existed || !now.OfVolume(v).Is(model.ModeOff)) {
		ed.holdCreated(ctx, w, v)
	}
	return v, !existed && now.OfVolume(v).Is(model.ModeEX), cmp.Or(unusable, err)
}

func (ed *Editor) lvcreate(ctx context.Context, w activation.Owner, want model.Volume, tags []string) (model.Volume, error) {
	if ed.Catalog.Evacuating(ctx, want.VG) {
		return model.Volume{}, api.Errorf(api.KindInUse,
			"volume group %s is being evacuated and takes no new volumes; use another one, or run %s",
			want.VG, api.Advise("virtlvm vg evacuate %s --reopen", want.VG))
	}
	space := ed.Catalog.KnownSpace(lvm.VG{Name: want.VG})
	if err := space.CheckReserve(want.Size); err != nil && want.Size > space.RoomFor(w.Compacts) {
		return model.Volume{}, err
	}
	if err := ed.Catalog.CheckMetadata(ctx, want.VG); err != nil {
		return model.Volume{}, err
	}
	e, err := ed.Executor.Begin(ctx, "create", lvm.CreateCmd(want.Name(), want.Size, tags...), []model.Volume{want}, journal.HoldChange{}, executor.Journalled)
	if err != nil {
		return model.Volume{}, err
	}
	if slices.Contains(tags, model.TagRecord+model.ClusterRecord) {
		// Its lock protects what all hosts and VGs have, so what the view has from them is stale.
		view.Refresh(ctx)
	}
	v, found, err := ed.Catalog.FindLocked(ctx, want.VG, want.LV)
	if err != nil {
		ed.Executor.Finish(ctx, e, false, "cannot verify the result: "+err.Error())
		return v, err
	}
	if ed.Executor.Finish(ctx, e, found, outcome(want.Name(), found)); !found {
		return v, ed.createError(e, want.Name())
	}
	return v, nil
}

func (ed *Editor) createError(e *executor.Effect, name string) error {
	if e.TimedOut() {
		return api.Errorf(api.KindUnknown, "%v; virtlvm checks the result when the command exits", e.Err)
	}
	if e.Err == nil {
		return api.Errorf(api.KindInternal, "LVM reported that %s was created, but the volume does not exist; see %s",
			name, api.Advise("virtlvm command show %d", e.ID))
	}
	vg, _, _ := strings.Cut(name, "/")
	if strings.Contains(string(e.Res.Stderr), "xtend sanlock LV") {
		return api.Errorf(api.KindLocking, "%s: the lease area (%s/lvmlock) is full and LVM could not extend it; free some space in %s, or delete volumes (%v)", name, vg, vg, e.Err)
	}
	return api.Errorf(executor.KindOf(e.Err), "%s: %v", name, e.Err)
}

func outcome(name string, there bool) string {
	if there {
		return name + " exists"
	}
	return name + " does not exist"
}

// holdCreated holds a new, active volume unless it has an owner, so that it is deactivated when the command ends. The
// caller holds the VG lock.
func (ed *Editor) holdCreated(ctx context.Context, w activation.Owner, v model.Volume) {
	ed.Holds.Commit(ctx, func(tx *hold.Tx) {
		for other := range tx.All() {
			if other.Volume == v.ID {
				return
			}
		}
		tx.Apply(hold.Acquire, tx.New(w.ID(), "", model.Need{Volume: v, Role: model.RoleMirror}))
	})
}

// recoverHold repeats holdCreated in case the daemon died after lvcreate.
func (ed *Editor) recoverHold(ctx context.Context, w activation.Owner, v model.Volume) error {
	unlock, err := ed.Queues.Lock(ctx, v.VG)
	if err != nil {
		return err
	}
	defer unlock()
	now, err := ed.Observer.Observe(ctx)
	if err == nil && !now.OfVolume(v).Is(model.ModeOff) {
		ed.holdCreated(context.WithoutCancel(ctx), w, v)
	}
	return err
}

// createdBy reports whether a volume is an incomplete one that a command created, and that no other has written.
func createdBy(v model.Volume, key string) bool {
	return v.HasTag(model.TagCommand+key) && v.HasTag(model.TagIncomplete+key) && !v.IncompleteByOther(key)
}
