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
func Recover(ctx context.Context, d deps.Deps, w activation.Work, intent *record.Intent) error {
	k := mover{d}
	var p movePlan
	if err := deps.DecodePlan(command.Command{Key: w.Key, Plan: intent.Plan}, &p); err != nil {
		return err
	}
	disks, err := k.interrupted(ctx, w.Key, p)
	if err != nil {
		return err
	}
	// An offline move has switched once all its sources are superseded. Only then does it complete a copy.
	switched := !slices.ContainsFunc(disks, func(o offlineDisk) bool { return !o.decided() }) ||
		slices.ContainsFunc(disks, func(o offlineDisk) bool { return o.dst.created && !o.dst.incomplete })
	for _, o := range disks {
		blocked := o.src.committed || o.fromFile() && o.src.exists // otherwise the command has not tagged it, or it was reused
		if p.running() {
			at, _, err := k.definedAt(o.moveDisk, o.Users[0], o.dst.ID)
			if err != nil {
				return err
			}
			// If a definition shows the pivot, the destination is at least as new, even if an administrator ended the pause.
			switched = slices.Contains(intent.Switched, o.Dest) || at == onDest
			blocked = (blocked || o.src.superseded) && (switched || at != noGuest)
			undoesFile := blocked && !switched && o.toFile()
			if undoesFile && intent.Host != k.Host && !k.Registered(p.UUID) { // nothing could overrule the definition there
				return deps.InUse("the definition of guest %s on %s may already have %s; wait for that host", p.Guest, intent.Host, o.Dest)
			}
		}
		switch {
		case !o.dst.incomplete, !o.dst.pivot:
		case o.dst.undone(), blocked && !switched:
			err = k.undoSwitch(ctx, w, o)
		case switched && (blocked || !o.src.exists):
			err = k.rollForward(ctx, w, p, o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// interrupted observes the disks without the receipts for files, which only the executor has.
func (k mover) interrupted(ctx context.Context, key string, p movePlan) (all []offlineDisk, err error) {
	for _, d := range p.Disks {
		o := offlineDisk{moveDisk: d}
		if o.src, err = k.source(ctx, key, d); err != nil {
			return nil, err
		}
		if d.toFile() {
			var used bool
			used, err = k.usesDest(d)
			o.dst = destState{exists: true, created: true, pivot: true, incomplete: !used || o.src.exists && !o.src.superseded}
		} else {
			o.dst, err = k.dest(ctx, key, d)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	return all, nil
}

func (k mover) rollForward(ctx context.Context, w activation.Work, p movePlan, o offlineDisk) error {
	if err := k.supersede(ctx, w, o.moveDisk); err != nil {
		return err
	}
	var defined redefinition
	if err := k.markComplete(ctx, w, p, o.moveDisk, o.dst, &defined); err != nil {
		return err
	}
	if defined.failed {
		api.Warn(ctx, api.WarnNotUpdated, "", "not every definition could be updated%s", defined.notes)
	}
	return k.retagSource(ctx, w, o.moveDisk, nil, []string{model.TagPivot + w.Key})
}

// undoSwitch marks the destination as outdated, and makes the source usable again.
func (k mover) undoSwitch(ctx context.Context, w activation.Work, o offlineDisk) error {
	if !o.toFile() {
		if err := k.Engine.Retag(ctx, w, o.dst.Volume, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
	}
	if o.fromFile() {
		if _, err := k.sourceFile(w.Key, o.moveDisk).rename(ctx, ""); err != nil {
			return err
		}
	}
	if err := k.retagSource(ctx, w, o.moveDisk, nil, append(o.outdatedTags(), model.TagPivot+w.Key)); err != nil || o.toFile() {
		return err
	}
	return k.Engine.Retag(ctx, w, o.dst.Volume, nil, []string{model.TagPivot + w.Key})
}

// undone reports whether Recover has decided against a destination.
func (s destState) undone() bool { return s.incomplete && s.HasTag(model.TagSuperseded) }

// undoDefinition reverses libvirt's change to this host's definition after Recover has undone the pivot.
func (k mover) undoDefinition(ctx context.Context, d moveDisk, dst destState) error {
	u := d.Users[0]
	if k.Registered(u.UUID) {
		tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, u.UUID)) // a destination that is still defined is kept
		return nil
	}
	at, from, err := k.definedAt(d, u, dst.ID)
	if err != nil || at != onDest || !dst.undone() {
		return err
	}
	return k.Virt.RedefineDisk(ctx, u.UUID, u.Target, diskSource(from), rpc.DiskSource{Path: pathOf(d.Volume), Format: d.Format})
}

// sourceCurrent reports whether a source volume lacks the tag that precedes its pivot.
func (k mover) sourceCurrent(ctx context.Context, key string, d moveDisk) bool {
	src, err := k.source(ctx, key, d)
	tolerate.Log(ctx, "observe the source of a move", err) // an error proves nothing
	return !d.fromFile() && src.exists && !src.superseded
}

// intended reports whether the guest's record contains the intent of a command.
func (k mover) intended(ctx context.Context, key string, p movePlan) (bool, error) {
	if p.Owner.UUID == "" {
		return false, nil
	}
	rec, err := k.Records().Read(ctx, p.Owner.UUID, "")
	if tolerate.Failed(err) && !record.IsDamaged(err) {
		return false, err
	}
	intent, err := record.Intents.Read(rec)
	return intent.Command == key, err
}
