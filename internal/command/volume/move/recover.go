package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/rpc"
)

// Recover is the deps.IntentRecovery of a move. The copies of a switch that it undoes remain until the executor removes them.
func Recover(ctx context.Context, d deps.Deps, work activation.Work, intent *record.Intent) error {
	k := mover{d}
	var plan movePlan
	if err := deps.DecodePlan(command.Command{Key: work.Key, Plan: intent.Plan}, &plan); err != nil {
		return err
	}
	disks, err := k.observeInterrupted(ctx, work.Key, plan)
	if err != nil {
		return err
	}
	// An offline move has switched once all its sources are superseded. Only then does it complete a copy.
	switched := !slices.ContainsFunc(disks, func(disk offlineDisk) bool { return !disk.decided() }) ||
		slices.ContainsFunc(disks, func(disk offlineDisk) bool { return disk.dst.created && !disk.dst.incomplete })
	for _, disk := range disks {
		blocked := disk.src.committed || disk.fromFile() && disk.src.exists // otherwise the command has not tagged it, or it was reused
		if plan.running() {
			at, _, err := k.definedAt(disk.moveDisk, disk.Users[0], disk.dst.ID)
			if err != nil {
				return err
			}
			// If a definition shows the pivot, the destination is at least as new, even if an administrator ended the pause.
			switched = slices.Contains(intent.Switched, disk.Dest) || at == onDest
			blocked = (blocked || disk.src.superseded) && (switched || at != noGuest)
			undoesFile := blocked && !switched && disk.toFile()
			if undoesFile && intent.Host != k.Host && !k.Registered(plan.UUID) { // nothing could overrule the definition there
				return deps.InUse("the definition of guest %s on %s may already have %s; wait for that host", plan.Guest, intent.Host, disk.Dest)
			}
		}
		switch {
		case !disk.dst.incomplete, !disk.dst.pivot:
		case disk.dst.undone(), blocked && !switched:
			err = k.undoSwitch(ctx, work, disk)
		case switched && (blocked || !disk.src.exists):
			err = k.rollForward(ctx, work, plan, disk)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// observeInterrupted observes the disks without the receipts for files, which only the executor has.
func (k mover) observeInterrupted(ctx context.Context, key string, plan movePlan) (all []offlineDisk, err error) {
	for _, disk := range plan.Disks {
		o := offlineDisk{moveDisk: disk}
		if o.src, err = k.observeSource(ctx, key, disk); err != nil {
			return nil, err
		}
		if disk.toFile() {
			var used bool
			used, err = k.usesDest(disk)
			o.dst = destState{exists: true, created: true, pivot: true, incomplete: !used || o.src.exists && !o.src.superseded}
		} else {
			o.dst, err = k.observeDest(ctx, key, disk)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	return all, nil
}

func (k mover) rollForward(ctx context.Context, work activation.Work, plan movePlan, disk offlineDisk) error {
	if err := k.supersede(ctx, work, disk.moveDisk); err != nil {
		return err
	}
	var defined redefinition
	if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, &defined); err != nil {
		return err
	}
	if defined.failed {
		api.Warn(ctx, api.WarnNotUpdated, "", "not every definition could be updated%s", defined.notes)
	}
	return k.retagSource(ctx, work, disk.moveDisk, nil, []string{model.TagPivot + work.Key})
}

// undoSwitch marks the destination as outdated, and makes the source usable again.
func (k mover) undoSwitch(ctx context.Context, work activation.Work, disk offlineDisk) error {
	if !disk.toFile() {
		if err := k.Engine.Retag(ctx, work, disk.dst.Volume, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
	}
	if disk.fromFile() {
		if _, err := k.sourceFile(work.Key, disk.moveDisk).rename(ctx, ""); err != nil {
			return err
		}
	}
	if err := k.retagSource(ctx, work, disk.moveDisk, nil, append(disk.outdatedTags(), model.TagPivot+work.Key)); err != nil || disk.toFile() {
		return err
	}
	return k.Engine.Retag(ctx, work, disk.dst.Volume, nil, []string{model.TagPivot + work.Key})
}

// undone reports whether Recover has decided against a destination.
func (s destState) undone() bool { return s.incomplete && s.HasTag(model.TagSuperseded) }

// undoDefinition reverses libvirt's change to this host's definition after Recover has undone the pivot.
func (k mover) undoDefinition(ctx context.Context, disk moveDisk, dst destState) error {
	user := disk.Users[0]
	if k.Registered(user.UUID) {
		tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, user.UUID)) // a destination that is still defined is kept
		return nil
	}
	at, from, err := k.definedAt(disk, user, dst.ID)
	if err != nil || at != onDest || !dst.undone() {
		return err
	}
	return k.Virt.RedefineDisk(ctx, user.UUID, user.Target, diskSource(from), rpc.DiskSource{Path: pathOf(disk.Volume), Format: disk.Format})
}

// sourceCurrent reports whether a source volume lacks the tag that precedes its pivot.
func (k mover) sourceCurrent(ctx context.Context, key string, disk moveDisk) bool {
	src, err := k.observeSource(ctx, key, disk)
	tolerate.Log(ctx, "observe the source of a move", err) // an error proves nothing
	return !disk.fromFile() && src.exists && !src.superseded
}

// hasIntent reports whether the guest's record contains the intent of a command.
func (k mover) hasIntent(ctx context.Context, key string, plan movePlan) (bool, error) {
	if plan.Owner.UUID == "" {
		return false, nil
	}
	rec, err := k.Records().Read(ctx, plan.Owner.UUID, "")
	if tolerate.Failed(err) && !record.IsDamaged(err) {
		return false, err
	}
	intent, err := record.Intents.Read(rec)
	return intent.Command == key, err
}
