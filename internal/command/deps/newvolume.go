package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
)

// UnusedName returns the canonical form of a volume name that is not taken.
func (d Deps) UnusedName(ctx context.Context, name string) (string, error) {
	vg, lv, err := SplitName(name)
	if err != nil {
		return "", err
	}
	name = vg + "/" + lv
	switch _, err := d.Engine.Lookup(ctx, name); {
	case err == nil:
		return "", InUse("%s already exists; specify another volume", name)
	case !IsNotFound(err):
		return "", err
	}
	return name, nil
}

// CommitCopy replaces the incomplete tag of a volume from CreateCopy with tags. lost is the reason if that is
// impossible.
func (d Deps) CommitCopy(ctx context.Context, w activation.Work, name string, tags []string) (lost string, err error) {
	dst, err := d.Engine.Lookup(ctx, name)
	if IsNotFound(err) || err == nil && !dst.HasTag(model.TagCommand+w.Key) {
		return "the destination was removed or replaced", nil
	}
	if err != nil || !dst.HasTag(model.TagIncomplete+w.Key) { // it is complete already
		return "", err
	}
	if IncompleteByOther(dst, w.Key) && !d.Holds(w, dst) {
		return "this host went down, and another command has since modified the destination", nil
	}
	if err := d.TrimCopy(ctx, w, dst, tags); err != nil {
		return "", err
	}
	return "", d.Engine.Retag(ctx, w, dst, tags, []string{model.TagIncomplete + w.Key})
}

// AbandonCopy is DiscardCopy, but keeps a volume that another command has started to write.
func (d Deps) AbandonCopy(ctx context.Context, w activation.Work, name string) (note string, err error) {
	if dst, err := d.Engine.Lookup(ctx, name); err == nil && IncompleteByOther(dst, w.Key) {
		return "; the destination was kept", nil
	}
	return d.DiscardCopy(ctx, w, name)
}

// InvestigateCopy judges a command by the tags of the volume that it was to create. success and failure start the
// reason of the verdict.
func (d Deps) InvestigateCopy(ctx context.Context, c command.Command, name, success, failure string) (command.Verdict, error) {
	dst, err := d.Engine.Lookup(ctx, name)
	switch {
	case err != nil && !IsNotFound(err):
		return command.Verdict{}, err
	case err != nil || !dst.HasTag(model.TagCommand+c.Key):
		return NotDone("%s: %s became unavailable before it created anything", failure, c.Executor), nil
	case !dst.HasTag(model.TagIncomplete + c.Key):
		return Done("%s", success), nil
	}
	if err := d.Engine.Free(ctx, activation.Work{Key: c.Key}, dst, model.RoleWritable); err != nil {
		return NotYet("the command may still be running: %v", err), nil
	}
	return NotDone("%s: %s is unavailable; %s is incomplete: remove it with 'virtlvm volume delete %s'", failure, c.Executor, name, name), nil
}
