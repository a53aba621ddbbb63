package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// If the executor fails during a switch, the tags of the volumes keep the guest from starting, and its record has the
// intent of the move. The host that is to start the guest then runs Recover. So does the executor, if it finds that the
// guest has stopped (recover_executor.go).
//
// Steps:
//  1. deps.Intents.TakeOver locks the record, which proves that the executor has stopped working on it. It also overrules
//     the executor's definition of a registered guest.
//  2. Observe both ends of each disk. Leave a disk alone if its destination is complete, or its switch has not begun. In
//     the latter case, a source file that an offline move has withdrawn gets its name back.
//  3. Decide whether the disk has switched. The disks of an offline move are decided together (offlineHasSwitched), and
//     those of a live move one by one (liveSwitchState).
//  4. If it has, supersede the source, update the definitions and commit the destination (rollForward). If it has not, tag
//     the destination as superseded, make the source usable again, and remove the destination's pivot tag (undoSwitch).
//  5. TakeOver removes the intent.
//
// Commit point: completing a disk only follows the commit point of the move. Undoing one is committed by the superseded
// tag on the destination volume, which every later attempt and the executor obey (destState.undone).
//
// After a crash: the intent remains until step 5, so the next start on any host repeats the recovery, and every step
// can be repeated. The copies of a switch that was undone remain until the executor returns and removes them.

// Recover is the deps.IntentRecovery of a move. It completes or undoes the switch of each disk.
func Recover(ctx context.Context, d deps.Deps, work activation.Owner, intent *record.Intent) error {
	k := mover{d}
	plan, err := intents.PlanOf[movePlan](work, intent)
	if err != nil {
		return err
	}
	disks, err := k.observeInterrupted(ctx, work.Key, plan)
	if err != nil {
		return err
	}

	for _, disk := range disks {
		state := switchState{switched: offlineHasSwitched(disks), blocked: disk.blockedByMove()}
		if plan.running() {
			state, err = k.liveSwitchState(plan, disk, intent)
			if err != nil {
				return err
			}
		}

		switch recoveryOf(disk, state) {
		case recoveryNone:
		case recoveryRestoreFile:
			err = k.unmanagedSource(work, disk.moveDisk).reinstate(ctx)
		case recoveryUndo:
			err = k.undoSwitch(ctx, work, disk)
		case recoveryComplete:
			err = k.rollForward(ctx, work, plan, disk)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// switchState is what Recover knows about the switch of one disk.
type switchState struct {
	switched bool // the destination has the current data
	blocked  bool // the state of the source is this move's doing, so the recovery may change it
}

// recoveryAction is what Recover does with one disk.
type recoveryAction int

const (
	recoveryNone recoveryAction = iota
	recoveryRestoreFile
	recoveryUndo
	recoveryComplete
)

func recoveryOf(disk offlineDisk, state switchState) recoveryAction {
	switchIsOpen := disk.dst.incomplete && disk.dst.pivot
	switch {
	case !switchIsOpen && disk.src.withdrawn && !state.switched:
		return recoveryRestoreFile
	case !switchIsOpen:
		return recoveryNone
	case disk.dst.undone(): // an earlier recovery was interrupted
		return recoveryUndo
	case state.blocked && state.switched:
		return recoveryComplete
	case state.blocked:
		return recoveryUndo
	case state.switched && !disk.src.exists:
		return recoveryComplete
	}
	return recoveryNone
}

// offlineHasSwitched reports whether an offline move has switched, which it has once all its sources are superseded.
// Only then does it complete a copy.
func offlineHasSwitched(disks []offlineDisk) bool {
	anyUndecided := slices.ContainsFunc(disks, func(disk offlineDisk) bool { return !disk.decided() })
	return !anyUndecided || anyComplete(disks)
}

// blockedByMove reports whether the source is a volume that this move has tagged at its commit, or a file under one of
// its names. Any other source was not tagged by the command, or has been reused.
func (d offlineDisk) blockedByMove() bool {
	if d.src.committed {
		return true
	}
	return d.fromFile() && d.src.exists
}

// liveSwitchState determines the state of a disk of a live move. It refuses a switch that only the executor can undo.
func (k mover) liveSwitchState(plan movePlan, disk offlineDisk, intent *record.Intent) (switchState, error) {
	defined, _, err := k.definedAt(disk.moveDisk, disk.Users[0], disk.dst.ID)
	if err != nil {
		return switchState{}, err
	}

	// If a definition shows the pivot, the destination is at least as new, even if an administrator ended the pause.
	switched := slices.Contains(intent.Switched, disk.Dest) || defined == onDest
	// A live move supersedes its source without the pivot tag. It is undone only where the guest is defined.
	sourceIsMarked := disk.blockedByMove() || disk.src.superseded
	canDecide := switched || defined != noGuest
	blocked := sourceIsMarked && canDecide

	// A file has no tag that marks it as undone, so only the record of a registered guest can overrule the executor's definition.
	undoesFile := blocked && !switched && disk.toFile()
	if undoesFile && intent.Host != k.Host && !k.Registry.Registered(plan.UUID) {
		return switchState{}, refuse.InUse("the definition of guest %s on %s may already have %s; wait for that host",
			plan.Guest, intent.Host, disk.Dest)
	}
	return switchState{switched: switched, blocked: blocked}, nil
}

// observeInterrupted observes both ends of all disks.
func (k mover) observeInterrupted(ctx context.Context, key string, plan movePlan) ([]offlineDisk, error) {
	var disks []offlineDisk
	for _, disk := range plan.Disks {
		src, err := k.observeSource(ctx, key, disk)
		if err != nil {
			return nil, err
		}
		dst, err := k.observeInterruptedDest(ctx, key, disk, src)
		if err != nil {
			return nil, err
		}
		disks = append(disks, offlineDisk{moveDisk: disk, src: src, dst: dst})
	}
	return disks, nil
}

// observeInterruptedDest observes a destination without the receipts for files, which only the executor has. It assumes
// that a file exists, and that the switch to it has begun.
func (k mover) observeInterruptedDest(ctx context.Context, key string, disk moveDisk, src sourceState) (destState, error) {
	if !disk.toFile() {
		return k.observeDest(ctx, key, disk)
	}
	guestUsesIt, err := k.usesDest(disk)
	if err != nil {
		return destState{}, err
	}
	return destState{exists: true, created: true, pivot: true, incomplete: !guestUsesIt || src.usable()}, nil
}

// rollForward completes the move of a disk that has switched.
func (k mover) rollForward(ctx context.Context, work activation.Owner, plan movePlan, disk offlineDisk) error {
	if err := k.supersede(ctx, work, disk.moveDisk); err != nil {
		return err
	}

	var defined redefinition
	if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, &defined); err != nil {
		return err
	}
	if disk.fromDevice() {
		api.Warn(ctx, api.WarnLeftover, "", "%s", disk.deviceLeftover())
	}
	if defined.failed {
		api.Warn(ctx, api.WarnNotUpdated, "", "%s", withNotes("not every definition could be updated", defined.notes))
	}
	return k.retagSource(ctx, work, disk.moveDisk, nil, []string{model.TagPivot + work.Key})
}

// undoSwitch marks the destination as outdated, and makes the source usable again.
func (k mover) undoSwitch(ctx context.Context, work activation.Owner, disk offlineDisk) error {
	pivotTag := model.TagPivot + work.Key
	if !disk.toFile() {
		if err := k.Engine.Retag(ctx, work, disk.dst.Volume, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
	}

	if disk.fromFile() {
		if err := k.unmanagedSource(work, disk.moveDisk).reinstate(ctx); err != nil {
			return err
		}
	}
	if err := k.retagSource(ctx, work, disk.moveDisk, nil, append(disk.outdatedTags(), pivotTag)); err != nil {
		return err
	}

	if disk.toFile() {
		return nil
	}
	return k.Engine.Retag(ctx, work, disk.dst.Volume, nil, []string{pivotTag})
}

// undone reports whether Recover, or the abort of an offline move, has decided against a destination.
func (s destState) undone() bool { return s.incomplete && s.HasTag(model.TagSuperseded) }

// undoDefinition reverses libvirt's change to this host's definition after Recover has undone the pivot.
func (k mover) undoDefinition(ctx context.Context, key string, disk moveDisk, dst destState) error {
	user := disk.Users[0]
	if k.Registry.Registered(user.UUID) {
		// A failure is harmless, because a destination that a definition still has is not removed.
		tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, user.UUID))
		return nil
	}

	defined, current, err := k.definedAt(disk, user, dst.ID)
	if err != nil {
		return err
	}
	if defined != onDest || !dst.undone() {
		return nil
	}
	original := rpc.DiskSource{Path: pathOf(disk.Volume), Format: disk.Format}
	moveBack := definition.Moved(func(turn *definition.Turn, _ *domain.Domain) error {
		return turn.SetSource(ctx, user.Target, diskSource(current), original)
	})
	return k.Editor().Edit(ctx, key, definition.Guest{Name: user.Guest, UUID: user.UUID}, moveBack)
}

// sourceCurrent reports whether the source is a volume or device that is not superseded, which would precede its pivot.
func (k mover) sourceCurrent(ctx context.Context, key string, disk moveDisk) bool {
	src, err := k.observeSource(ctx, key, disk)
	tolerate.Log(ctx, "observe the source of a move", err) // an error proves nothing
	return (!disk.fromFile() || disk.fromDevice()) && src.usable()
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
