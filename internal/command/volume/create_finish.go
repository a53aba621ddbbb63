package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/produce"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command. It resumes after a crash and rolls back after a failure.
func (k volumeCreate) Finish(ctx context.Context, cmd command.Command, plan createPlan, status command.Status) (command.Verdict, error) {
	work := activation.Work{Key: cmd.Key}
	output := dest.NewVolume(k.Deps, work, plan.Volume)
	state, volume, err := output.State(ctx)
	if err != nil {
		return command.Verdict{}, err
	}

	failure := status.Began
	if state == dest.Foreign {
		failure = deps.InUse("this host went down, and another command has since modified it")
	}
	if state == dest.Absent && failure == nil && plan.Format == deps.FormatRaw {
		failure = k.Zeroer().CheckUnbegun(ctx, cmd.Key)
	}
	mayContinue := failure == nil && cmd.Cancelled == ""
	if state != dest.Complete && mayContinue {
		failure = k.create(ctx, cmd, plan)
		if ctx.Err() != nil {
			return command.Verdict{}, ctx.Err()
		}
		state, volume, err = output.State(ctx)
		if err != nil {
			return command.Verdict{}, err
		}
	}

	// The tags decide, whatever create has returned.
	if state == dest.Complete {
		return k.complete(ctx, work, plan, volume)
	}
	if failure == nil || cmd.Cancelled != "" {
		return k.rollBack(ctx, work, plan, state, cmd.Cancellation())
	}
	if kind := api.KindOf(failure); kind == api.KindUnknown || kind == api.KindStuck {
		return command.Verdict{}, failure // Finish is repeated
	}
	return k.rollBack(ctx, work, plan, state, failure.Error())
}

// rollBack removes the incomplete volume, if there is one, and fails the command for a reason.
func (k volumeCreate) rollBack(
	ctx context.Context, work activation.Work, plan createPlan, state dest.State, reason string,
) (command.Verdict, error) {
	var keptNote string
	if state != dest.Absent {
		var err error
		keptNote, err = deps.KeptNote(plan.Volume, k.Engine.RemoveIncomplete(ctx, work, plan.Volume, nil))
		if err != nil {
			return command.Verdict{}, err
		}
	}

	heldNote, err := deps.ReleaseHolds(ctx, k.Engine, work.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	return deps.NotDone("cannot create %s: %s%s%s", plan.Volume, reason, keptNote, heldNote), nil
}

// complete retains the volume's exclusive lock and releases the other holds.
func (k volumeCreate) complete(ctx context.Context, work activation.Work, plan createPlan, volume model.Volume) (command.Verdict, error) {
	k.Engine.RetainVolume(ctx, work, volume)
	heldNote, err := deps.ReleaseHolds(ctx, k.Engine, work.Key)
	if err != nil {
		return command.Verdict{}, err
	}

	summary := plan.summary(volume)
	if plan.Secret != "" {
		summary += ", encrypted with secret " + plan.Secret
	}
	done := deps.Done("%s, locked exclusively on %s%s", summary, k.Host, heldNote)
	return deps.WithResult(done, plan.result(volume))
}

// summary describes the new volume, including any rounding.
func (p createPlan) summary(volume model.Volume) string {
	name := volume.Name()
	size := api.FormatSize(volume.Size)
	switch {
	case p.Backing != "":
		return fmt.Sprintf("created %s (%s, qcow2 overlay on %s)", name, size, p.Backing)
	case p.Thin:
		return fmt.Sprintf("created %s (thin, %s allocated for a qcow2 image of %s)", name, size, api.FormatSize(volume.TaggedSize()))
	case p.Format == deps.FormatQcow2:
		return fmt.Sprintf("created %s (%s allocated for a qcow2 image of %s)", name, size, api.FormatSize(p.virtualSize()))
	case volume.Size != p.Size:
		return fmt.Sprintf("created %s (%s, rounded up from %s to whole extents)", name, size, api.FormatSize(p.Size))
	}
	return fmt.Sprintf("created %s (%s)", name, size)
}

// Investigate implements deps.Command. It uses the tags, which are the same on every host.
func (k volumeCreate) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var args api.CreateArgs
	if err := deps.DecodeArgs(cmd.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	product := produce.Product{
		Outputs: []dest.Dest{dest.NewVolume(k.Deps, activation.Work{Key: cmd.Key}, args.Volume)},
		Action:  "create " + args.Volume,
		Success: "created " + args.Volume,
	}
	return product.Investigate(ctx, k.Deps, cmd)
}

func (k volumeCreate) Result(ctx context.Context, _ command.Command, plan createPlan) any {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return plan.result(volume)
}

func (p createPlan) result(volume model.Volume) api.VolumeResult {
	result := deps.VolumeResult(p.Volume, volume, p.Format, p.virtualSize())
	if p.Format == deps.FormatRaw {
		result.VirtualSize = p.Room
	}
	return result
}
