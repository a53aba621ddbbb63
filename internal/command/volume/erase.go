package volume

import (
	"context"
	"encoding/json"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// volumeErase implements volume.erase and volume.delete. A job zeroes the volume under an exclusive lock, and the
// command then releases or removes it. Meanwhile a tag records the offset reached, so that another command on any
// host can resume. The search for dependents covers all VGs, so they are listed together.
type volumeErase struct {
	deps.Deps
	remove bool // it is volume.delete
	marks  *marks
}

// erasePlan is the stored plan.
type erasePlan struct {
	Volume   string         `json:"volume"` // "vg/lv"
	ID       model.VolumeID `json:"id"`
	Size     int64          `json:"size"` // bytes
	Zero     bool           `json:"zero"`
	Discard  bool           `json:"discard"`
	Throttle int64          `json:"throttle"` // MiB/s
	// Was is set if the volume was already incomplete at planning; From bytes had been zeroed by then.
	Was  bool  `json:"was"`
	From int64 `json:"from"`
}

// steps returns the steps of the job. A fully zeroed volume also gets one, so that it needs no special case.
func (p erasePlan) steps() []job.Step {
	return step.EraseSteps(deps.Device(p.Volume), p.ID.DMUUID(), p.From, p.Size, p.Throttle, p.Discard)
}

func (k volumeErase) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	p, err := k.arguments(args)
	if err != nil {
		return command.Plan{}, err
	}
	v, err := k.Engine.Lookup(inventory.Together(ctx), p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume, p.ID, p.Size = v.Name(), v.ID, v.Size
	p.Zero = p.Zero || !k.remove || k.ZeroFirst(v.VG)
	if p.Discard && !p.Zero {
		return command.Plan{}, deps.BadRequest("--discard requires --zero")
	}
	p.From, p.Was = zeroedTo(v)
	if err := checkNotScratch(ctx, k.Deps, v); err != nil {
		return command.Plan{}, err
	}
	if err := k.Engine.Expendable(ctx, v, k.remove); err != nil {
		return command.Plan{}, err
	}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		if model.IsGuest(h.Owner) {
			return command.Plan{}, deps.InUse("%s is in use on this host (%s) by %s as a %s disk; stop the guest first", v.Name(), k.Host, h.Subject(), h.Role)
		}
	}
	if err := k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable); err != nil {
		return command.Plan{}, err
	}
	note := fmt.Sprintf("%s (%s) is %sd, and all its data is lost", p.Volume, api.FormatSize(p.Size), k.verb())
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Record: p, Backend: p.Zero, Notes: []string{note}}, nil
}

func (k volumeErase) arguments(args json.RawMessage) (erasePlan, error) {
	var a api.DeleteArgs
	var err error
	if k.remove {
		err = deps.DecodeArgs(args, &a)
	} else {
		var e api.EraseArgs
		err = deps.DecodeArgs(args, &e)
		a = api.DeleteArgs{Volume: e.Volume, Throttle: e.Throttle, Discard: e.Discard}
	}
	if err == nil && (a.Throttle < 0 || a.Throttle > 1<<20) {
		err = deps.BadRequest("invalid throttle %d MiB/s; specify a positive limit, or 0 for no limit", a.Throttle)
	}
	return erasePlan{Volume: a.Volume, Zero: a.Zero, Throttle: a.Throttle, Discard: a.Discard}, err
}

func (k volumeErase) Start(ctx context.Context, c command.Command, p erasePlan) error {
	w, together := activation.Work{Key: c.Key}, inventory.Together(ctx)
	if v, err := k.Engine.Lookup(together, p.Volume); err == nil && !p.Zero && v.ID == p.ID && v.Size == p.Size {
		if removed, err := k.Engine.RemoveIdle(ctx, w, v); removed || err != nil {
			return err
		}
	}
	v, err := k.Engine.Acquire(together, w, p.Volume, model.RoleWritable)
	if err == nil && p.Zero {
		err = checkNotScratch(ctx, k.Deps, v)
		if err == nil {
			err = k.Engine.Expendable(ctx, v, k.remove)
		}
	}
	if err != nil {
		return err
	}
	// Check again under the lock.
	if from, _ := zeroedTo(v); v.ID != p.ID || v.Size != p.Size || from < p.From && !v.HasTag(model.TagIncomplete+c.Key) {
		return deps.InUse("%s was replaced or modified after the command was submitted; repeat the command", p.Volume)
	}
	if !p.Zero {
		return nil // Finish removes it
	}
	if err := k.mark(ctx, c.Key, v, p.From); err != nil {
		return err
	}
	k.marks.written(c.Key, p.From, k.Now())
	return deps.StartJob(ctx, k.Jobs, c.Key, "fill "+p.Volume+" with zeros", p.steps())
}

func (k volumeErase) Place(ctx context.Context, args json.RawMessage) (string, error) {
	p, err := k.arguments(args)
	if err != nil {
		return "", nil //nolint:nilerr // Plan reports it
	}
	return k.Locks.Holder(inventory.Together(ctx), p.Volume), nil
}
