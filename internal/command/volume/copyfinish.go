package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command.
func (k volumeCopy) Finish(ctx context.Context, c command.Command, p deps.CopyPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	w := activation.Work{Key: c.Key}
	if r.OK() {
		return k.succeeded(ctx, w, p)
	}
	return k.failed(ctx, w, p, r, deps.FailureReason(k.Jobs, c, r, s.Began))
}

// succeeded commits a verified copy by removing the incomplete tag.
func (k volumeCopy) succeeded(ctx context.Context, w activation.Work, p deps.CopyPlan) (command.Verdict, error) {
	dst, err := k.Engine.Lookup(ctx, p.Destination)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}
	lost, since := "", ""
	switch {
	case err != nil || p.CreatesDestination() && !dst.HasTag(model.TagCommand+w.Key) || !p.CreatesDestination() && dst.ID != p.Existed:
		lost = "the destination was removed or replaced"
	case deps.IncompleteByOther(dst, w.Key) && !k.Holds(w, dst):
		lost = "this host went down, and another command has since modified the destination"
	case dst.HasTag(model.TagIncomplete + w.Key):
		if err := k.complete(ctx, w, dst, p.Tags); err != nil {
			return command.Verdict{}, err
		}
	default: // already committed
		since = k.WrittenSinceNote(w, dst)
	}
	note, err := deps.ReleaseHolds(ctx, k.Engine, w.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	if lost != "" {
		return deps.NotDone("%s was copied to %s, but %s", p.Source, p.Destination, lost), nil
	}
	done := deps.Done("%s is a verified copy of %s%s%s", p.Destination, p.Source, since, note)
	if deps.IsThin(p.Tags) {
		return done, nil // Result reads the trimmed size
	}
	return deps.WithResult(done, copyResult(p, dst))
}

// complete replaces the content tags. All data is new, so it also removes the incomplete and superseded tags of
// earlier commands.
func (k volumeCopy) complete(ctx context.Context, w activation.Work, dst model.Volume, tags []string) error {
	if err := k.TrimCopy(ctx, w, dst, tags); err != nil {
		return err
	}
	var old []string
	for _, tag := range deps.ContentTags(dst) {
		if !slices.Contains(tags, tag) {
			old = append(old, tag)
		}
	}
	if dst.HasTag(model.TagSuperseded) {
		old = append(old, model.TagSuperseded)
	}
	return k.Engine.Retag(ctx, w, dst, tags, append(old, deps.EraseTags(dst)...))
}

// failed removes a new destination and releases the holds.
func (k volumeCopy) failed(ctx context.Context, w activation.Work, p deps.CopyPlan, r job.Report, reason string) (command.Verdict, error) {
	note := ""
	var err error
	if p.CreatesDestination() {
		if note, err = k.DiscardCopy(ctx, w, p.Destination); err != nil {
			return command.Verdict{}, err
		}
	} else if note, err = k.spoiled(ctx, w, p, r); err != nil {
		return command.Verdict{}, err
	}
	return k.Conclude(ctx, w.Key, deps.NotDone("cannot copy %s to %s: %s%s", p.Source, p.Destination, reason, note))
}

// spoiled reports on an existing destination after a failure. It remains tagged if qemu-img may have written to it.
func (k volumeCopy) spoiled(ctx context.Context, w activation.Work, p deps.CopyPlan, r job.Report) (note string, err error) {
	dst, err := k.Engine.Lookup(ctx, p.Destination)
	if deps.IsNotFound(err) || err == nil && dst.ID != p.Existed {
		return "; " + p.Destination + " was removed or replaced", nil
	}
	if err != nil {
		return "", err
	}
	tag := model.TagIncomplete + w.Key
	if !dst.HasTag(tag) {
		return "", nil
	}
	if deps.MayHaveWritten(r) || slices.Contains(p.Was, tag) {
		return fmt.Sprintf("; %s is partially overwritten and remains tagged %s, so no guest can start from it: repeat the copy with --overwrite, or delete the volume", p.Destination, tag), nil
	}
	return "", k.Engine.Retag(ctx, w, dst, nil, []string{tag})
}

// Investigate implements deps.Command. It uses the destination's command and incomplete tags, which are the same on
// every host.
func (k volumeCopy) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var args api.CopyArgs
	if err := deps.DecodeArgs(c.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	dst, err := k.Engine.Lookup(ctx, args.Destination)
	if deps.IsNotFound(err) {
		return deps.NotDone("cannot copy %s to %s: %s became unavailable before it created anything", args.Source, args.Destination, c.Executor), nil
	}
	if err != nil {
		return command.Verdict{}, err
	}
	made, incomplete := dst.HasTag(model.TagCommand+c.Key), dst.HasTag(model.TagIncomplete+c.Key)
	if !incomplete {
		switch {
		case made:
			return deps.Done("%s is a verified copy of %s", args.Destination, args.Source), nil
		case !args.Overwrite:
			return deps.NotDone("cannot copy %s to %s: %s did not start the copy", args.Source, args.Destination, c.Executor), nil
		}
		return deps.NotYet("cannot determine from this host whether %s was overwritten; check the command on %s", args.Destination, c.Executor), nil
	}
	if err := k.Engine.Free(ctx, activation.Work{Key: c.Key}, dst, model.RoleWritable); err != nil {
		return deps.NotYet("the copy may still be running: %v", err), nil
	}
	return deps.NotDone("cannot copy %s to %s: %s is unavailable; %s is incomplete and tagged %s%s: delete it, or repeat the copy with --overwrite",
		args.Source, args.Destination, c.Executor, args.Destination, model.TagIncomplete, c.Key), nil
}

// Result implements deps.Command.
func (k volumeCopy) Result(ctx context.Context, _ command.Command, p deps.CopyPlan) any {
	dst, _ := k.Engine.Lookup(ctx, p.Destination) // the command has succeeded regardless
	return copyResult(p, dst)
}

func copyResult(p deps.CopyPlan, dst model.Volume) api.VolumeResult {
	return deps.VolumeResult(p.Destination, dst, model.Volume{Tags: p.Tags}.Format(), 0)
}
