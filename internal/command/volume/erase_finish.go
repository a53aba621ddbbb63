package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command. A volume to be zeroed is removed only if the job has succeeded.
func (k volumeErase) Finish(ctx context.Context, c command.Command, p erasePlan, s command.Status) (command.Verdict, error) {
	v, there, err := k.find(ctx, p)
	if err != nil {
		return command.Verdict{}, err
	}
	w := activation.Work{Key: c.Key}
	if !p.Zero {
		return k.removeOnly(ctx, w, c, p, v, there, s.Began)
	}
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	k.marks.forget(c.Key)
	switch {
	case r.OK() && there && v.Size > p.Size:
		return k.failed(ctx, w, p, v, there, r, "it was extended during the command")
	case there && v.IncompleteByOther(c.Key):
		return k.refused(ctx, w, p, "another command has since modified it, so it was left unchanged")
	case r.OK() && k.remove && there && !v.HasTag(model.TagIncomplete+c.Key):
		return k.refused(ctx, w, p, "it was modified after it had been zeroed, so it was kept")
	case r.OK() && k.remove:
		return k.removed(ctx, w, p, v, there, nil)
	case r.OK() && there:
		return k.erased(ctx, w, p, v)
	}
	return k.failed(ctx, w, p, v, there, r, deps.FailureReason(k.Jobs, c, r, s.Began))
}

// find looks for the volume.
func (k volumeErase) find(ctx context.Context, p erasePlan) (v model.Volume, there bool, err error) {
	v, err = k.Engine.Lookup(ctx, p.Volume)
	if deps.IsNotFound(err) {
		return v, false, nil
	}
	return v, err == nil && (v.ID == p.ID || p.ID == model.VolumeID{}), err
}

// verb of messages.
func (k volumeErase) verb() string {
	if k.remove {
		return "delete"
	}
	return "erase"
}

func (k volumeErase) refused(ctx context.Context, w activation.Work, p erasePlan, why string) (command.Verdict, error) {
	return k.Conclude(ctx, w.Key, deps.NotDone("cannot %s %s: %s", k.verb(), p.Volume, why))
}

// erased commits the erase by removing the tags.
func (k volumeErase) erased(ctx context.Context, w activation.Work, p erasePlan, v model.Volume) (command.Verdict, error) {
	since := k.WrittenSinceNote(w, v)
	if v.HasTag(model.TagIncomplete + w.Key) { // otherwise already committed
		since = ""
		if err := k.complete(ctx, w, v); err != nil {
			return command.Verdict{}, err
		}
	}
	return k.Conclude(ctx, w.Key, deps.Done("erased %s (%s)%s%s", p.Volume, api.FormatSize(p.Size), p.how(), since))
}

// how mentions a resumed erase and a discard.
func (p erasePlan) how() string {
	text := ""
	if p.From > 0 {
		text = fmt.Sprintf(", resuming at %s", api.FormatSize(p.From))
	}
	if p.Discard {
		text += ", discarded"
	}
	return text
}

// complete removes the incomplete and content tags. The superseded tag remains, because a definition on another host
// may still refer to the volume.
func (k volumeErase) complete(ctx context.Context, w activation.Work, v model.Volume) error {
	del := append(deps.EraseTags(v), deps.ContentTags(v)...)
	if v.Thin() && v.TaggedSize() > 0 && !k.remove { // only an image gives a thin volume its size
		now, err := k.Engine.Acquire(ctx, w, v.Name(), model.RoleWritable)
		if err != nil || now.ID != v.ID || !slices.Equal(now.Tags, v.Tags) {
			return cmp.Or(err, deps.Undetermined("%s changed during the operation", v.Name()))
		}
		if err := k.Images.Create(ctx, deps.Device(v.Name()), qemuimg.ImageSpec{Size: v.TaggedSize()}); err != nil {
			return err
		}
		del = slices.DeleteFunc(deps.WithoutThin(del), func(tag string) bool { return tag == model.TagFormat+deps.FormatQcow2 })
	}
	return k.untag(ctx, w, v, del)
}

func (k volumeErase) untag(ctx context.Context, w activation.Work, v model.Volume, del []string) error {
	if len(del) == 0 {
		return nil
	}
	return k.Engine.Retag(ctx, w, v, nil, del)
}

// failed keeps the volume and records how much of it was zeroed.
func (k volumeErase) failed(ctx context.Context, w activation.Work, p erasePlan, v model.Volume, there bool, r job.Report, reason string) (command.Verdict, error) {
	if !there {
		return k.refused(ctx, w, p, reason+"; it was removed or replaced")
	}
	if !v.HasTag(model.TagIncomplete + w.Key) {
		return k.refused(ctx, w, p, reason) // untouched, or modified by another command
	}
	if !deps.MayHaveWritten(r) && !p.Was {
		if err := k.untag(ctx, w, v, deps.EraseTags(v)); err != nil {
			return command.Verdict{}, err
		}
		return k.refused(ctx, w, p, reason)
	}
	from, _ := zeroedTo(v)
	at := max(from, k.reached(w.Key, p))
	if err := k.mark(ctx, w.Key, v, at); err != nil {
		return command.Verdict{}, err
	}
	return k.refused(ctx, w, p, fmt.Sprintf("%s; %s of %s were zeroed; the volume remains tagged %s%s, so no guest can start from it: repeat the command on any host to resume", reason, api.FormatSize(at), api.FormatSize(p.Size), model.TagIncomplete, w.Key))
}

// Investigate implements deps.Command. It uses the volume's existence and tags, which are the same on every host.
func (k volumeErase) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	p, err := k.arguments(c.Args)
	if len(c.Plan) > 0 {
		p = erasePlan{}
		err = deps.DecodePlan(c, &p)
	}
	if err != nil {
		return command.Verdict{}, err
	}
	v, there, err := k.find(ctx, p)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !there && k.remove:
		return deps.Done("deleted %s", p.Volume), nil
	case !there:
		return deps.NotDone("cannot %s %s: it was removed or replaced", k.verb(), p.Volume), nil
	}
	if err := k.LeftByExecutor(ctx, c, v); err != nil {
		return deps.NotYet("the command may still be running: %v", err), nil
	}
	from, incomplete := zeroedTo(v)
	switch {
	case incomplete && v.HasTag(model.TagIncomplete+c.Key):
		return deps.NotDone("cannot %s %s: %s is unavailable; %s of %s were zeroed, and no guest can start from the volume: repeat the command on any host to resume", k.verb(), p.Volume, c.Executor, api.FormatSize(from), api.FormatSize(v.Size)), nil
	case k.remove:
		return deps.NotDone("cannot %s %s: %s is unavailable, and the volume still exists", k.verb(), p.Volume, c.Executor), nil
	}
	return deps.NotYet("%s is unavailable, and it cannot be determined whether %s was zeroed; check or erase it again, then run 'virtlvm command resolve'", c.Executor, p.Volume), nil
}

func (k volumeErase) Result(_ context.Context, _ command.Command, p erasePlan) any {
	return api.EraseResult{Volume: p.Volume, Size: p.Size, Zeroed: p.Zero, Deleted: k.remove}
}
