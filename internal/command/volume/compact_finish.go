package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

func (k volumeCompact) Finish(ctx context.Context, c command.Command, p compactPlan, s command.Status) (command.Verdict, error) {
	w, failed := activation.Work{Key: c.Key}, s.Began
	if p.Scratch > 0 {
		r, err := deps.JobResult(ctx, k.Jobs, c.Key)
		if err != nil {
			return command.Verdict{}, err
		}
		if failed = nil; !r.OK() {
			failed = errors.New(deps.FailureReason(k.Jobs, c, r, s.Began))
		}
	}
	if failed == nil {
		if failed = k.apply(ctx, c, p); deps.OutcomeUnknown(ctx, failed) {
			return command.Verdict{}, failed
		}
	}
	v, err := k.current(ctx, p)
	if err != nil {
		return command.Verdict{}, err
	}
	note, err := k.removeScratch(ctx, w, v)
	if err != nil {
		return command.Verdict{}, err
	}
	if failed != nil && !p.reduced(v) {
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot compact %s: %v%s", p.Volume, failed, note))
	}
	return k.Conclude(ctx, c.Key, deps.Done("%s%s", p.summary(v), note))
}

// current rereads the volume. One that was removed or renamed has no ID, so its scratch volume is kept.
func (k volumeCompact) current(ctx context.Context, p compactPlan) (model.Volume, error) {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if deps.IsNotFound(err) || err == nil && v.ID != p.ID {
		return model.Volume{VG: deps.VGOf(p.Volume)}, nil
	}
	return v, err
}

func (p compactPlan) reduced(v model.Volume) bool {
	return v.ID == p.ID && v.Size < p.Old && deps.CheckComplete(v) == nil
}

func (p compactPlan) summary(v model.Volume) string {
	if v.Size >= p.Old {
		return fmt.Sprintf("%s remains at %s%s", p.Volume, api.FormatSize(v.Size), cmp.Or(p.Note, "; it has no space to give back"))
	}
	return fmt.Sprintf("compacted %s from %s to %s%s", p.Volume, api.FormatSize(p.Old), api.FormatSize(v.Size), p.Note)
}

// apply replaces the image and reduces the volume. The rewritten image is current only if the command has held the
// volume throughout, or if the incomplete tag has kept guests away.
func (k volumeCompact) apply(ctx context.Context, c command.Command, p compactPlan) error {
	w := activation.Work{Key: c.Key}
	v, err := deps.LookupPlanned(ctx, k.Engine, p.Volume, p.ID)
	if err != nil {
		return err
	}
	alone, err := k.HeldExclusively(ctx, w, v)
	if err == nil && !alone && v.HasTag(model.TagCompacting) {
		v, err = k.acquire(ctx, w, p)
	}
	if err != nil {
		return err
	}
	s, err := findScratch(ctx, k.Deps, v)
	switch {
	case err != nil:
	case s.pending:
		err = k.copyBack(ctx, w, v, s)
	case c.Cancelled != "":
		err = deps.InUse("it was cancelled: %s", c.Cancelled)
	case !alone:
		err = deps.InUse("the command was interrupted; the data is intact: repeat the command")
	case p.Scratch > 0 && k.Holds(w, s.Volume):
		err = k.copyBack(ctx, w, v, s)
	}
	if err != nil {
		return err
	}
	return k.reduce(ctx, w, p)
}

// reduce frees the end of the volume. It is tagged as thin first, so that it never lacks room unannounced.
func (k volumeCompact) reduce(ctx context.Context, w activation.Work, p compactPlan) error {
	v, err := deps.LookupPlanned(ctx, k.Engine, p.Volume, p.ID)
	if err != nil {
		return err
	}
	content, err := k.compactable(ctx, v, p.Format)
	if err == nil {
		_, err = storage.ParseUsage(k.Sizer().Reader(ctx, v))
	}
	if err == nil {
		err = markThin(ctx, k.Deps, w, v, content.VirtualSize())
	}
	if err != nil {
		return err
	}
	return k.Trim(ctx, w, v, content.VirtualSize(), k.ZeroFirst(v.VG))
}

// Investigate implements deps.Command. It uses the size and the tags, which are the same on every host.
func (k volumeCompact) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p compactPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.CompactArgs); err != nil {
		return command.Verdict{}, err
	}
	switch v, err := k.Engine.Lookup(ctx, p.Volume); {
	case deps.IsNotFound(err):
		return deps.NotDone("cannot compact %s: it was removed", p.Volume), nil
	case err != nil:
		return command.Verdict{}, err
	case p.reduced(v):
		return deps.Done("%s", p.summary(v)), nil
	case k.LeftByExecutor(ctx, c, v) != nil:
		return deps.NotYet("the command may still be running: %s is locked", p.Volume), nil
	case v.HasTag(model.TagCompacting):
		return deps.NotDone("cannot compact %s: %s is unavailable%s", p.Volume, c.Executor, resumeNote(v)), nil
	case len(c.Plan) == 0:
		return deps.NeverAcknowledged(c, p.Volume), nil
	}
	return deps.NotDone("cannot compact %s: %s is unavailable; the data is intact: repeat the command", p.Volume, c.Executor), nil
}

func (k volumeCompact) Result(ctx context.Context, _ command.Command, p compactPlan) any {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return deps.VolumeResult(p.Volume, v, deps.FormatQcow2, v.TaggedSize())
}
