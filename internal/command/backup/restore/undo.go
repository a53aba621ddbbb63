package restore

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// undoer implements backup.undo. It copies and deletes nothing.
//
// Steps:
//  1. Lock the record and the previous and restored volumes, repeat the checks, and store the intent.
//  2. Tag the restored volumes as superseded. The previous ones are too, so the guest cannot start.
//  3. Install the previous definition, NVRAM and TPM state on all hosts. The replaced state files are kept.
//  4. Remove the superseded tags of the previous volumes.
//  5. Remove the previous state and the intent from the record.
//
// Commit point: the first tag in step 2 or, for a guest without restored volumes, the intent.
//
// After a crash: before the commit point, the guest stays as it is. After it, the executor continues when it returns, unless 'guest
// start' or an automatic restart on another host has done so. Step 3 is not repeated once step 4 has begun, because the guest may have run.
type undoer struct{ deps.Deps }

type undoRun = kind.Run[undoPlan]

func (k undoer) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.BackupUndoArgs, undoPlan]{
		Place: func(ctx context.Context, a api.BackupUndoArgs) (string, error) {
			return k.Lookup().Place(ctx, a.Guest)
		},
		Plan:     k.plan,
		Explain:  k.explain,
		Work:     kind.Stepwise(k.finish),
		Judge:    k.judge,
		Evidence: func(api.BackupUndoArgs) string { return "the disks of the guest" },
		Result:   undoResult,
	})
}

// undoState is how far an undo has come.
type undoState int

const (
	// undoNotBegun means that the guest can start with its restored disks, and may have.
	undoNotBegun undoState = iota
	// undoCommitted means that the guest cannot start.
	undoCommitted
	// undoInstalled means that the hosts have the previous definition and state.
	undoInstalled
	// undoEnded means that the record no longer offers the restore for an undo.
	undoEnded
)

// stateOfUndo reads the record and the tags. It also returns what the restore has replaced.
func (k undoer) stateOfUndo(ctx context.Context, key string, p undoPlan) (undoState, *previous, error) {
	rec, err := k.Records().Read(ctx, p.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return undoNotBegun, nil, err
	}
	h, err := histories.Read(rec)
	if err != nil {
		return undoNotBegun, nil, err
	}
	if h.Last == nil {
		_, unseen := k.countSuperseded(ctx, p.Restored) // a host that does not see the VG finds no record either
		return undoEnded, nil, unseen
	}
	intent, err := record.Intents.Read(rec)
	if err != nil || intent.Command != key {
		return undoNotBegun, h.Last, err
	}

	superseded, err := k.countSuperseded(ctx, p.Restored)
	if err != nil || (superseded == 0 && len(p.Restored) > 0) {
		return undoNotBegun, h.Last, err
	}
	superseded, err = k.countSuperseded(ctx, p.Previous)
	if superseded < len(p.Previous) {
		return undoInstalled, h.Last, err
	}
	return undoCommitted, h.Last, err
}

// countSuperseded includes the volumes that have been deleted.
func (k undoer) countSuperseded(ctx context.Context, targets []command.Target) (count int, _ error) {
	for _, t := range targets {
		v, err := k.Engine.Lookup(ctx, t.Name)
		if err != nil && !inventory.IsGone(err) {
			return 0, err
		}
		if v.ID != t.Volume || v.HasTag(model.TagSuperseded) {
			count++
		}
	}
	return count, nil
}

func (k undoer) finish(ctx context.Context, r *undoRun) error {
	p := r.Plan
	failure := k.run(ctx, r.Command, r.Owner(), p)
	if r.Retries(ctx, failure) { // a cancellation ends the retries even after the commit point, because a start finishes the undo
		return failure
	}
	state, _, err := k.stateOfUndo(ctx, r.Key, p)
	if err != nil {
		return err
	}
	if state == undoCommitted || state == undoInstalled { // the intent stays
		return kind.Failed("cannot finish undoing the restore of guest %s: %v; correct that, and run %s",
			p.Name, failure, api.Advise("virtlvm guest start %s", p.Name))
	}

	if err := k.Intents().EndIntent(ctx, r.Owner(), p.UUID); err != nil {
		return err
	}
	if state == undoNotBegun {
		return kind.Failed("cannot undo the restore of guest %s: %v", p.Name, failure)
	}
	return undoDone(r)
}

// undoDone ends an undo as a success.
func undoDone(r *undoRun) error {
	for _, change := range r.Plan.changes() {
		r.Note("%s", change)
	}
	return kind.Done("guest %s is as it was before the restore of backup %s", r.Plan.Name, r.Plan.Backup)
}

func (k undoer) run(ctx context.Context, c command.Command, w activation.Owner, p undoPlan) error {
	if _, err := k.Records().Await(ctx, w, p.UUID, "", ""); err != nil {
		return err
	}
	state, last, err := k.stateOfUndo(ctx, c.Key, p)
	if err != nil {
		return err
	}
	if state == undoNotBegun {
		if err := k.begin(ctx, c, w, p, last); err != nil {
			return err
		}
		state = undoCommitted
	}
	return k.complete(ctx, w, p, state, last)
}

// begin does step 1.
func (k undoer) begin(ctx context.Context, c command.Command, w activation.Owner, p undoPlan, last *previous) error {
	if c.Cancelled != "" {
		return refuse.InUse("%s", c.Cancellation())
	}
	if c.Rebooted {
		return refuse.InUse("%s was restarted before the guest was changed; repeat the command", k.Host)
	}
	if _, err := restorer(k).acquireOld(ctx, w, plan{Old: slices.Concat(p.Previous, p.Restored)}); err != nil {
		return err
	}
	present, _, err := k.currentGuest(ctx, p.Name, false)
	if err != nil {
		return refuse.InUse("%v", err) // an unreachable host must not keep the guest locked
	}
	now, err := k.planUndo(ctx, present, last)
	if err != nil {
		return err
	}
	if now.Restore != p.Restore || !slices.Equal(now.Previous, p.Previous) || !slices.Equal(now.Restored, p.Restored) {
		return refuse.InUse("another command has changed the guest; repeat this one")
	}

	for _, t := range slices.Concat(p.Restored, p.Dropped) {
		k.Sources().RecordFormat(ctx, w, t.Name)
	}
	// A volume that was lost during the restore has no tag yet.
	if err := restorer(k).supersedeOld(ctx, w, plan{UUID: p.UUID, Old: p.Previous, Own: namesOf(p.Previous)}); err != nil {
		return err
	}
	_, err = k.Intents().Intend(ctx, w, guestdisk.User{Guest: p.Name, UUID: p.UUID}, api.KindBackupUndo, p, nil)
	return err
}

// complete does the steps that are missing in a state, except that the intent remains.
func (k undoer) complete(ctx context.Context, w activation.Owner, p undoPlan, state undoState, last *previous) error {
	if state != undoCommitted && state != undoInstalled {
		return nil
	}
	volumes, err := restorer(k).acquireOld(ctx, w, plan{Old: p.Previous})
	if err != nil {
		return err
	}
	if state == undoCommitted {
		if err := k.install(ctx, w, p, last); err != nil {
			return err
		}
	}
	if err := k.Engine.RetagAll(ctx, w, volumes, nil, []string{model.TagSuperseded, model.TagReplaced + p.UUID}); err != nil {
		return err
	}
	return changeHistory(ctx, k.Deps, w, p.UUID, func(writer *record.Writer, h *history) error {
		if last.Snapshots != nil && writer.Sections[record.Snapshots.Name] == nil {
			writer.Sections[record.Snapshots.Name] = last.Snapshots
		}
		*h = history{Version: h.Version}
		return nil
	})
}

// install does steps 2 and 3.
func (k undoer) install(ctx context.Context, w activation.Owner, p undoPlan, last *previous) error {
	doc, err := p.definition(last)
	if err != nil {
		return err
	}
	if err := restorer(k).supersedeOld(ctx, w, p.asRestore()); err != nil {
		return err
	}
	if err := restorer(k).attributeDropped(ctx, w, p.asRestore()); err != nil {
		return err
	}
	previous := definition.Layers{Definition: string(doc), State: last.State, KeepState: w.Key}
	return k.Editor().Edit(ctx, w.Key, definition.Guest{Name: p.Name, UUID: p.UUID}, definition.Switch(previous))
}

// recoverUndo completes an undo that has passed its commit point.
func recoverUndo(ctx context.Context, d deps.Deps, w activation.Owner, intent *record.Intent) error {
	p, err := intents.PlanOf[undoPlan](w, intent)
	if err != nil {
		return err
	}
	k := undoer{d}
	state, last, err := k.stateOfUndo(ctx, w.Key, p)
	if err != nil {
		return err
	}
	return k.complete(ctx, w, p, state, last)
}

func (k undoer) judge(ctx context.Context, r *undoRun) error {
	state, _, err := k.stateOfUndo(ctx, r.Key, r.Plan)
	if err != nil {
		return err
	}
	switch state {
	case undoEnded:
		return undoDone(r)
	case undoNotBegun:
		return kind.Failed("%s became unavailable before it had changed guest %s; repeat the command", r.Executor, r.Plan.Name)
	default: // undoCommitted, undoInstalled
		return kind.Failed("%s became unavailable; %s finishes undoing the restore",
			r.Executor, api.Advise("virtlvm guest start %s", r.Plan.Name))
	}
}

func undoResult(_ context.Context, r *undoRun) any {
	p := r.Plan
	return api.BackupUndoResult{
		Guest: p.Name, UUID: p.UUID, Host: r.Executor, Backup: p.Backup, Volumes: namesOf(p.Previous), Replaced: namesOf(p.Restored),
	}
}
