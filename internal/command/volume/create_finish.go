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
func (k volumeCreate) Finish(ctx context.Context, c command.Command, p createPlan, s command.Status) (command.Verdict, error) {
	w := activation.Work{Key: c.Key}
	out := dest.NewVolume(k.Deps, w, p.Volume)
	state, v, err := out.State(ctx)
	if err != nil {
		return command.Verdict{}, err
	}
	failed := s.Began
	if state == dest.Foreign {
		failed = deps.InUse("this host went down, and another command has since modified it")
	}
	if state != dest.Complete && failed == nil && c.Cancelled == "" {
		if failed = k.create(ctx, c, p); ctx.Err() != nil {
			return command.Verdict{}, ctx.Err()
		}
		if state, v, err = out.State(ctx); err != nil {
			return command.Verdict{}, err
		}
	}
	if state == dest.Complete {
		return k.complete(ctx, w, p, v)
	}
	if kind := api.KindOf(failed); failed != nil && c.Cancelled == "" && (kind == api.KindUnknown || kind == api.KindStuck) {
		return command.Verdict{}, failed
	}
	note := ""
	if state != dest.Absent {
		if note, err = deps.KeptNote(p.Volume, k.Engine.RemoveIncomplete(ctx, w, p.Volume, nil)); err != nil {
			return command.Verdict{}, err
		}
	}
	held, err := deps.ReleaseHolds(ctx, k.Engine, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	why := c.Cancellation()
	if failed != nil && c.Cancelled == "" {
		why = failed.Error()
	}
	return deps.NotDone("cannot create %s: %s%s%s", p.Volume, why, note, held), nil
}

// complete retains the volume's exclusive lock and releases the other holds.
func (k volumeCreate) complete(ctx context.Context, w activation.Work, p createPlan, v model.Volume) (command.Verdict, error) {
	k.Engine.RetainVolume(ctx, w, v)
	note, err := deps.ReleaseHolds(ctx, k.Engine, w.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	if p.Format == deps.FormatRaw {
		k.Zeroer().WarnUnzeroed(ctx, v, p.Zeroing)
	}
	return deps.WithResult(deps.Done("%s, locked exclusively on %s%s", k.summary(p, v), k.Host, note), p.result(v))
}

// summary describes the new volume, including any rounding.
func (k volumeCreate) summary(p createPlan, v model.Volume) string {
	switch {
	case p.Backing != "":
		return fmt.Sprintf("created %s (%s, qcow2 overlay on %s)", v.Name(), api.FormatSize(v.Size), p.Backing)
	case p.Thin:
		return fmt.Sprintf("created %s (thin, %s allocated for a qcow2 image of %s)", v.Name(), api.FormatSize(v.Size), api.FormatSize(v.TaggedSize()))
	case p.Format == deps.FormatQcow2:
		return fmt.Sprintf("created %s (%s allocated for a qcow2 image of %s)", v.Name(), api.FormatSize(v.Size), api.FormatSize(deps.RoundUp(p.Size, deps.Sector)))
	case v.Size != p.Size:
		return fmt.Sprintf("created %s (%s, rounded up from %s to whole extents)", v.Name(), api.FormatSize(v.Size), api.FormatSize(p.Size))
	}
	return fmt.Sprintf("created %s (%s)", v.Name(), api.FormatSize(v.Size))
}

// Investigate implements deps.Command. It uses the tags, which are the same on every host.
func (k volumeCreate) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var args api.CreateArgs
	if err := deps.DecodeArgs(c.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	return produce.Product{
		Outputs: []dest.Dest{dest.NewVolume(k.Deps, activation.Work{Key: c.Key}, args.Volume)},
		Action:  "create " + args.Volume, Success: "created " + args.Volume,
	}.Investigate(ctx, k.Deps, c)
}

func (k volumeCreate) Result(ctx context.Context, _ command.Command, p createPlan) any {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return p.result(v)
}

func (p createPlan) result(v model.Volume) api.VolumeResult {
	r := deps.VolumeResult(p.Volume, v, p.Format, deps.RoundUp(p.Size, deps.Sector))
	if p.Format == deps.FormatRaw {
		r.VirtualSize = p.Room
	}
	return r
}
