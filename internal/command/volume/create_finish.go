package volume

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
)

// finish resumes after a crash and rolls back after a failure.
func (k volumeCreate) finish(ctx context.Context, r *createRun) error {
	output := dest.NewVolume(k.Deps, r.Owner(), r.Plan.Volume)
	state, volume, err := output.State(ctx)
	if err != nil {
		return err
	}

	failure := r.Status.StartErr
	if state == dest.Foreign {
		failure = refuse.InUse("this host went down, and another command has since modified it")
	}
	mayNeedZeroing := state == dest.Absent && r.Plan.Format == storage.Raw
	if mayNeedZeroing && failure == nil {
		failure = k.Zeroer().CheckUnbegun(ctx, r.Key)
	}
	mayContinue := failure == nil && r.Cancelled == ""
	if state != dest.Complete && mayContinue {
		failure = k.create(ctx, r.Command, r.Plan)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		state, volume, err = output.State(ctx)
		if err != nil {
			return err
		}
	}

	// The tags decide, whatever create has returned.
	if state == dest.Complete {
		return k.complete(ctx, r, volume)
	}
	if failure == nil || r.Cancelled != "" {
		return k.rollBack(ctx, r, state, errors.New(r.Cancellation()))
	}
	if r.Retries(ctx, failure) {
		return failure
	}
	return k.rollBack(ctx, r, state, failure)
}

// rollBack removes the incomplete volume, if there is one, and fails the command for a reason.
func (k volumeCreate) rollBack(ctx context.Context, r *createRun, state dest.State, reason error) error {
	name := r.Plan.Volume
	failed := kind.Failed("cannot create %s: %v", name, reason)
	if state == dest.Absent {
		return failed
	}
	keptNote, err := managedlv.KeptNote(name, k.Engine.RemoveIncomplete(ctx, r.Owner(), name, nil))
	if err != nil {
		return err
	}
	return kind.WithNotes(failed, keptNote)
}

// complete retains the volume's exclusive lock, which then outlasts the command's holds.
func (k volumeCreate) complete(ctx context.Context, r *createRun, volume model.Volume) error {
	k.Engine.RetainVolume(ctx, r.Owner(), volume)
	r.SetResult(r.Plan.result(volume))

	summary := r.Plan.summary(volume)
	if r.Plan.Secret != "" {
		summary += ", encrypted with secret " + r.Plan.Secret
	}
	return kind.Done("%s, locked exclusively on %s", summary, k.Host)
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
	case p.Format == storage.Qcow2:
		return fmt.Sprintf("created %s (%s allocated for a qcow2 image of %s)", name, size, api.FormatSize(p.virtualSize()))
	case volume.Size != p.Size:
		return fmt.Sprintf("created %s (%s, rounded up from %s to whole extents)", name, size, api.FormatSize(p.Size))
	}
	return fmt.Sprintf("created %s (%s)", name, size)
}

// judge uses the tags, which are the same on every host.
func (k volumeCreate) judge(ctx context.Context, r *createRun) error {
	name := r.Plan.Volume
	product := newvolumes.Product{
		Outputs: []dest.Dest{dest.NewVolume(k.Deps, r.Owner(), name)},
		Action:  "create " + name,
		Success: "created " + name,
	}
	return product.Judge(ctx, k.Deps, r.Attempt)
}

func (k volumeCreate) result(ctx context.Context, r *createRun) any {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return r.Plan.result(volume)
}

func (p createPlan) result(volume model.Volume) api.VolumeResult {
	result := managedlv.Result(p.Volume, volume, p.Format, p.virtualSize())
	if p.Format == storage.Raw {
		result.VirtualSize = p.Room
	}
	return result
}
