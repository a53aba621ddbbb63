package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

func (k volumeFlatten) Finish(ctx context.Context, c command.Command, p flattenPlan, s command.Status) (command.Verdict, error) {
	failed, err := k.copyFailure(ctx, c, p, s)
	if err != nil {
		return command.Verdict{}, err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}
	if v.ID != p.ID {
		return k.Conclude(ctx, c.Key, p.failure("it was removed or replaced"))
	}
	w := activation.Work{Key: c.Key}
	if err := k.giveBack(ctx, w, p, v); err != nil {
		return command.Verdict{}, err
	}
	if failed == nil && p.User != nil { // until then, a crash would lose what was pulled
		if failed = k.flush(ctx, p); deps.Retryable(ctx, failed) {
			return command.Verdict{}, failed
		}
	}
	switch {
	case failed == nil:
	case !p.Linked || !k.selfContained(ctx, v):
		return k.Conclude(ctx, c.Key, p.intact(failed))
	case p.User == nil, p.flushed(v): // a job changes the header only when all is written
	case p.Recorded: // the next start restores the chain; a lock here would refuse an automatic restart
		return k.Conclude(ctx, c.Key, p.intact(failed))
	default:
		if complete, err := k.restoreChain(ctx, c, p); !complete {
			return k.unflushed(ctx, c, p, failed, err)
		}
	}
	switch err = k.unlink(ctx, w, p, v); {
	case deps.Retryable(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, p.failure(fmt.Sprintf("its data is complete, but references to its backing chain remain: %v; correct the cause, then repeat the command", err)))
	}
	return k.Conclude(ctx, c.Key, deps.Done("%s", p.summary()))
}

func (p flattenPlan) failure(reason string) command.Verdict {
	return deps.NotDone("cannot flatten %s: %s", p.Volume, reason)
}

func (p flattenPlan) intact(failed error) command.Verdict {
	return p.failure(fmt.Sprintf("%v; its data and backing chain are intact", failed))
}

func (p flattenPlan) summary() string {
	if len(p.former()) == 0 {
		return p.Volume + " has no backing image"
	}
	if id := backupdir.IDOf(p.former()[0]); id != "" {
		return fmt.Sprintf("%s is completely restored, and no longer depends on backup %s", p.Volume, id)
	}
	return fmt.Sprintf("flattened %s; it no longer depends on %s, which you can delete unless something else does", p.Volume, strings.Join(p.former(), ", "))
}

// copyFailure ensures that the copy has ended, and returns why it is not known to have succeeded.
func (k volumeFlatten) copyFailure(ctx context.Context, c command.Command, p flattenPlan, s command.Status) (failed, err error) {
	if !p.copies() {
		return s.Began, nil
	}
	if p.User == nil {
		r, err := deps.JobResult(ctx, k.Jobs, c.Key)
		if err != nil || r.OK() {
			return nil, err
		}
		return errors.New(deps.FailureReason(k.Jobs, c, r, s.Began)), nil
	}
	switch disk, _, err := k.liveDisk(ctx, p); {
	case err != nil, pulling(disk):
		return nil, cmp.Or(err, deps.Undetermined("the block pull of disk %s is still running", p.User.Target))
	case disk != nil && len(disk.Backing) == 0:
		return nil, nil
	case c.Cancelled != "":
		return fmt.Errorf("it was cancelled: %s", c.Cancelled), nil
	case s.Began != nil:
		return s.Began, nil
	case disk == nil:
		return fmt.Errorf("guest %s stopped running with it on %s; repeat the command to copy the rest", p.User.Guest, k.Host), nil
	}
	return fmt.Errorf("the block pull was interrupted or has failed; check libvirt's log and the free space in %s, then repeat the command", deps.VGOf(p.Volume)), nil
}

// selfContained reports whether the header on the storage is known to name no backing image.
func (k volumeFlatten) selfContained(ctx context.Context, v model.Volume) bool {
	backing, err := k.StoredBacking(ctx, v)
	return err == nil && backing == ""
}

// unlink removes what still ties a flat volume to its former chain. The backing tag goes last, because it protects
// the chain from deletion.
func (k volumeFlatten) unlink(ctx context.Context, w activation.Work, p flattenPlan, v model.Volume) (err error) {
	if p.User != nil {
		if err := k.Engine.Settle(ctx, p.User.UUID); err != nil { // releases the chain
			return deps.Undetermined("%v", err)
		}
	}
	if links := v.TagsWith(storage.TagLink); len(links) > 0 {
		if err := k.Engine.Retag(ctx, w, v, nil, links); err != nil {
			return err
		}
	}
	if _, err = k.Redeclare(ctx, v, nil); err != nil {
		return err
	}
	for _, name := range append(p.former(), p.Volume) {
		if err := k.dropLayerTag(ctx, w, name); err != nil {
			return err
		}
	}
	if err := k.Engine.Retag(ctx, w, v, nil, backingTags(v)); err != nil {
		return err
	}
	if image := cmp.Or(p.former()...); backupdir.IDOf(image) != "" { // otherwise the next prune removes the pin
		repo := backupdir.Repo{FS: k.Files, Path: filepath.Dir(image)}
		tolerate.Log(ctx, "remove the pin of a backup", repo.Unpin(ctx, backupdir.Pin{ID: backupdir.IDOf(image), Volume: v.ID}))
	}
	return nil
}

func backingTags(v model.Volume) []string {
	return append(v.TagsWith(model.TagBacking), v.TagsWith(model.TagRestoring)...)
}

// dropLayerTag makes an ordinary volume of one that is tagged as a layer of snapshots that no longer exist.
func (k volumeFlatten) dropLayerTag(ctx context.Context, w activation.Work, name string) error {
	if filepath.IsAbs(name) { // a file has no tags
		return nil
	}
	v, err := k.Engine.Lookup(ctx, name)
	tolerate.Warn(ctx, "check "+name+" for an obsolete layer tag", err)
	if tags := v.TagsWith(model.TagLayer); len(tags) > 0 && !k.Engine.Describe(ctx, v, "").InSnapshots() {
		return k.Engine.Retag(ctx, w, v, nil, tags)
	}
	return nil
}

// Investigate implements deps.Command. It uses the header and the tags, which are the same on every host.
func (k volumeFlatten) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p flattenPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.FlattenArgs); err != nil {
		return command.Verdict{}, err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	switch {
	case deps.IsNotFound(err), err == nil && len(c.Plan) > 0 && v.ID != p.ID:
		return p.failure("it was removed or replaced"), nil
	case err != nil:
		return command.Verdict{}, err
	}
	content := k.Engine.Describe(ctx, v, p.Format)
	declared := slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return len(u.Backing) > 0 })
	flat := cmp.Or(content.FormatErr, content.HeaderErr) == nil && !needsCopy(content)
	tagged := hasLink(v) || len(backingTags(v)) > 0
	switch {
	case flat && !declared && !tagged:
		return deps.Done("%s", p.summary()), nil
	case k.LeftByExecutor(ctx, c, v) != nil:
		return deps.NotYet("the command may still be running: %s is locked", p.Volume), nil
	}
	return p.failure(c.Executor + " is unavailable; the data is intact: repeat the command"), nil
}

func (k volumeFlatten) Result(ctx context.Context, _ command.Command, p flattenPlan) any {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return api.FlattenResult{Volume: p.Volume, Size: v.Size, FormerBacking: p.former()}
}
