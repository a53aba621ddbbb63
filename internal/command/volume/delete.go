package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// declareDelete declares volume.delete. It shares its plan, its checks and its job with volume.erase.
//
// Steps:
//  1. Unless the volume is to be zeroed, Start tries to remove it without activating it. If it can, the command is done.
//  2. Otherwise Start acquires the volume exclusively.
//  3. With --zero or zero_on_delete, the volume is tagged as incomplete and zeroed, as by volume.erase.
//  4. Finish removes the volume, after the engine has checked again that nothing depends on it.
//
// While a host is silent, step 1 is omitted, and the checks also lock the registered guest of the volume; see package silence.
//
// Commit point: the removal. With zeroing, the data is lost from the job's first write.
//
// After a crash: a volume that no longer exists counts as deleted. A restarted daemon continues. A restarted host has lost
// the lock, so a guest may have written to the volume: the executor removes it only if it was zeroed completely and still
// has this command's incomplete tag, and otherwise fails the command. A repetition on any host resumes the zeroing.
func declareDelete(d deps.Deps, marks *markTimer) command.Kind {
	return declareErasure(volumeErase{Deps: d, remove: true, marks: marks}, func(args api.DeleteArgs) erasePlan {
		return erasePlan{Volume: args.Volume, Zero: args.Zero, Throttle: args.Throttle, Discard: args.Discard, Leftover: args.Leftover}
	})
}

// removeUnzeroed removes a volume without zeroing it. Retries can continue for hours, so the command must have held the
// volume without interruption.
func (k volumeErase) removeUnzeroed(ctx context.Context, r *eraseRun) error {
	volume, exists, err := k.findPlanned(ctx, r.Plan)
	if err != nil {
		return err
	}
	if !exists {
		return r.Plan.deleted()
	}
	if r.Cancelled != "" {
		return k.failed(r.Plan, "%s", r.Cancellation())
	}
	if r.Status.StartErr != nil {
		return k.failed(r.Plan, "%v", r.Status.StartErr)
	}

	heldThroughout, err := k.Locking().HeldExclusively(ctx, r.Owner(), volume)
	if err != nil {
		return err
	}
	if !heldThroughout {
		return k.failed(r.Plan, "it may have been modified because the command lost its exclusive lock; "+
			"repeat the command to delete it anyway")
	}

	err = k.Engine.Remove(k.locking(ctx, r.Key), r.Owner(), volume)
	if removalRefused(err) {
		return k.failed(r.Plan, "%v", err)
	}
	if err != nil {
		return err
	}
	return r.Plan.deleted()
}

// removeZeroed removes a volume that the job has zeroed. If the removal is refused, the volume is left as an erased one.
func (k volumeErase) removeZeroed(ctx context.Context, work activation.Owner, plan erasePlan, volume model.Volume) error {
	if !volume.HasTag(model.TagIncomplete + work.Key) {
		return k.failed(plan, "it was modified after it had been zeroed, so it was kept")
	}

	removeErr := k.Engine.Remove(k.locking(ctx, work.Key), work, volume)
	if removalRefused(removeErr) {
		if err := k.markComplete(ctx, work, volume); err != nil {
			return err
		}
		return k.failed(plan, "%v; the volume was zeroed but still exists", removeErr)
	}
	if removeErr != nil {
		return removeErr
	}
	return plan.deleted()
}

// removalRefused reports whether an error of Engine.Remove is one against which a retry does not help.
func removalRefused(err error) bool {
	switch api.KindOf(err) {
	case api.KindInUse, api.KindHeld, api.KindUnsupported, api.KindOutOfScope:
		return true
	}
	return false
}

// deleted ends a command whose volume no longer exists.
func (p erasePlan) deleted() error {
	zeroed := ""
	if p.Zero {
		zeroed = " after zeroing it" + p.zeroingNote()
	}
	return kind.Done("deleted %s%s", p.Volume, zeroed)
}
