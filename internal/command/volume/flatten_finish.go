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
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

func (k volumeFlatten) finish(ctx context.Context, r *flattenRun) error {
	failure, err := k.copyFailure(ctx, r.Command, r.Plan, r.Status.StartErr)
	if err != nil {
		return err
	}
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return err
	}
	if volume.ID != r.Plan.ID {
		return r.Plan.failed("it was removed or replaced")
	}
	if err := k.giveBack(ctx, r.Owner(), r.Plan, volume); err != nil {
		return err
	}

	if failure == nil && r.Plan.live() { // until the flush, a crash would lose what was pulled
		r.Committed() // QEMU has changed the header, which a cancellation cannot take back
		failure = k.flush(ctx, r.Plan)
		if r.Retries(ctx, failure) {
			return failure
		}
	}
	if failure == nil && k.lostLock(r.Command, r.Plan, volume) {
		return k.completeIfStillFlat(ctx, r, volume)
	}
	if failure == nil {
		return k.complete(ctx, r, volume)
	}

	switch k.stateAfterFailure(ctx, r.Plan, volume) {
	case copyDurable:
		return k.completeIfStillFlat(ctx, r, volume)
	case pullUnrecorded:
		return k.finishUnrecordedPull(ctx, r, volume, failure)
	default: // chainInUse, pullUnflushed
		if r.Status.StartErr != nil {
			return r.Plan.failedIntact(failure)
		}
		err := k.confirmSource(ctx, r.Owner(), r.Plan, volume)
		if errors.Is(err, foreign.ErrChanged) {
			return r.Plan.failed(err.Error())
		}
		return r.Plan.failedIntact(failure)
	}
}

// copyState is what a copy that is not known to have succeeded has left on the storage.
type copyState int

const (
	// chainInUse means that nothing shows that the copy has ended: the header names the backing image, cannot be read,
	// or has never named it.
	chainInUse copyState = iota
	// copyDurable means that the header is flat and all data is on the storage, so the copy has succeeded after all.
	copyDurable
	// pullUnflushed means that the header is flat, but the link tag remains. The next start restores the chain. Finish
	// does not, because its lock would refuse an automatic restart.
	pullUnflushed
	// pullUnrecorded means that the header is flat, but the pull may not have been flushed, and an earlier release has
	// started it without a link tag.
	pullUnrecorded
)

// stateAfterFailure derives the copyState from the header, the tags and the plan.
func (k volumeFlatten) stateAfterFailure(ctx context.Context, plan flattenPlan, volume model.Volume) copyState {
	switch {
	case !plan.Linked || !k.selfContained(ctx, volume):
		return chainInUse
	case !plan.live() && k.mayAwaitFlush(ctx, volume): // a guest has run since, and its block pull may have changed the header
		return pullUnflushed
	case !plan.live(): // a job changes the header only when all is written
		return copyDurable
	case plan.flushed(volume):
		return copyDurable
	case plan.Recorded:
		return pullUnflushed
	}
	return pullUnrecorded
}

// selfContained reports whether the header on the storage is known to name no backing image.
func (k volumeFlatten) selfContained(ctx context.Context, volume model.Volume) bool {
	backing, err := k.Sources().StoredBacking(ctx, volume)
	return err == nil && backing == ""
}

// copyFailure ensures that the copy has ended, and returns why it is not known to have succeeded, or nil if it is.
// startErr is the error of Start. err is set if the result is not known yet.
func (k volumeFlatten) copyFailure(ctx context.Context, cmd command.Command, plan flattenPlan, startErr error) (failure, err error) {
	if !plan.copies() {
		return startErr, nil
	}
	if !plan.live() {
		return jobFailure(ctx, k.Deps, cmd, startErr)
	}

	disk, _, err := k.liveDisk(ctx, plan)
	if err != nil {
		return nil, err
	}
	if pulling(disk) {
		return nil, refuse.Undetermined("the block pull of disk %s is still running", plan.User.Target)
	}

	switch {
	case disk != nil && len(disk.Backing) == 0:
		return nil, nil
	case cmd.Cancelled != "":
		return errors.New(cmd.Cancellation()), nil
	case startErr != nil:
		return startErr, nil
	case disk == nil:
		return fmt.Errorf("guest %s stopped running with it on %s; repeat the command to copy the rest", plan.User.Guest, k.Host), nil
	}
	return fmt.Errorf("the block pull was interrupted or has failed; check libvirt's log and the free space in %s, then repeat the command",
		managedlv.VGOf(plan.Volume)), nil
}

// lostLock reports whether others have been able to change the volume since the command began.
func (k volumeFlatten) lostLock(cmd command.Command, plan flattenPlan, volume model.Volume) bool {
	if plan.live() {
		return cmd.Rebooted
	}
	return !k.Locking().Holds(activation.Owner{Key: cmd.Key}, volume)
}

// completeIfStillFlat is complete for a volume that others may have used. It may be an overlay again, or have a block pull
// on another host that is not flushed. No lock is taken, because it would refuse an automatic restart. Instead the tags
// are read after the header: a pull has its link tag from before it changes the header until it is flushed.
func (k volumeFlatten) completeIfStillFlat(ctx context.Context, r *flattenRun, volume model.Volume) error {
	backing, err := k.Sources().StoredBacking(ctx, volume)
	if err != nil && !errors.Is(err, storage.ErrFormat) { // a raw volume has no header
		return err
	}
	view.Refresh(ctx)
	volume, err = k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil {
		return err
	}

	if volume.ID != r.Plan.ID || backing != "" || k.mayAwaitFlush(ctx, volume) {
		return r.Plan.failed("it has been used since the command lost its lock, and may need its backing chain; " +
			"keep that chain, and repeat the command")
	}
	return k.complete(ctx, r, volume)
}

// complete ends a command that has passed its commit point.
func (k volumeFlatten) complete(ctx context.Context, r *flattenRun, volume model.Volume) error {
	r.Committed()
	if err := k.confirmSource(ctx, r.Owner(), r.Plan, volume); err != nil {
		return r.Plan.failed(err.Error())
	}

	err := k.unlink(ctx, r.Owner(), r.Plan, volume)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		r.Note("correct the cause, then repeat the command")
		return r.Plan.failed("its data is complete, but references to its backing chain remain: " + err.Error())
	}
	k.adviseDeletion(ctx, r)
	return r.Plan.success()
}

// adviseDeletion notes how to delete the nearest of the former backing images, if nothing needs it any more.
func (k volumeFlatten) adviseDeletion(ctx context.Context, r *flattenRun) {
	name := cmp.Or(r.Plan.formerBacking()...)
	if name == "" || filepath.IsAbs(name) {
		return
	}
	image, err := k.Engine.Lookup(ctx, name)
	if err != nil {
		return
	}
	content := k.Engine.Describe(ctx, image, "")
	if len(content.Uses) > 0 || content.Check(storage.Delete) != nil {
		return
	}
	if image.Template() {
		r.Note("to delete the template %s, first run %s", name, api.Advise("virtlvm volume template --undo %s", name))
		return
	}
	r.Note("nothing else needs %s, so %s can free its space", name, api.Advise("virtlvm volume delete %s", name))
}

// unlink removes what still ties a flat volume to its former chain. The backing tag goes last, because it protects
// the chain from deletion.
func (k volumeFlatten) unlink(ctx context.Context, work activation.Owner, plan flattenPlan, volume model.Volume) error {
	if plan.live() {
		if err := k.Engine.SyncHolds(ctx, plan.User.UUID); err != nil { // releases the chain
			return refuse.Undetermined("%v", err)
		}
	}
	if links := volume.TagsWith(model.TagLink); len(links) > 0 {
		if err := k.Engine.Retag(ctx, work, volume, nil, links); err != nil {
			return err
		}
	}
	if _, err := k.Declarations().Redeclare(ctx, work.Key, volume, nil); err != nil {
		return err
	}

	for _, name := range append(plan.formerBacking(), plan.Volume) {
		if err := k.dropLayerTag(ctx, work, name); err != nil {
			return err
		}
	}
	if err := k.Engine.Retag(ctx, work, volume, nil, backingTags(volume)); err != nil {
		return err
	}
	k.unpinBackup(ctx, plan, volume)
	return nil
}

// backingTags returns the tags that say that a volume depends on a backing volume, a backup or the source of an import.
func backingTags(volume model.Volume) []string {
	return slices.Concat(volume.TagsWith(model.TagBacking), volume.TagsWith(model.TagRestoring), volume.TagsWith(model.TagSourceChanged))
}

// dropLayerTag makes an ordinary volume of one that is tagged as a layer of snapshots that no longer exist.
func (k volumeFlatten) dropLayerTag(ctx context.Context, work activation.Owner, name string) error {
	if filepath.IsAbs(name) { // a file has no tags
		return nil
	}
	volume, err := k.Engine.Lookup(ctx, name)
	tolerate.Warn(ctx, "check "+name+" for an obsolete layer tag", err)

	tags := volume.TagsWith(model.TagLayer)
	if len(tags) == 0 || k.Engine.Describe(ctx, volume, "").InSnapshots() {
		return nil
	}
	return k.Engine.Retag(ctx, work, volume, nil, tags)
}

// unpinBackup removes the pin of the backup that was the volume's backing image, if it was one. After a failure, the next
// prune removes the pin.
func (k volumeFlatten) unpinBackup(ctx context.Context, plan flattenPlan, volume model.Volume) {
	nearest := cmp.Or(plan.formerBacking()...)
	id := backupdir.IDOf(nearest)
	if id == "" {
		return
	}
	repo := backupdir.Repo{FS: k.Files, Path: filepath.Dir(nearest)}
	tolerate.Log(ctx, "remove the pin of a backup", repo.Unpin(ctx, backupdir.Pin{ID: cmp.Or(plan.Backup, id), Volume: volume.ID}))
}

func (p flattenPlan) failed(reason string) error {
	return kind.Failed("cannot flatten %s: %s", p.Volume, reason)
}

// failedIntact ends a command with a failure after which the volume still has its chain, or gets it back.
func (p flattenPlan) failedIntact(failure error) error {
	return p.failed(fmt.Sprintf("%v; its data and backing chain are intact", failure))
}

func (p flattenPlan) success() error {
	former := p.formerBacking()
	if len(former) == 0 {
		return kind.Done("%s has no backing image", p.Volume)
	}
	if id := backupdir.IDOf(former[0]); id != "" {
		return kind.Done("%s is completely restored, and no longer depends on backup %s", p.Volume, cmp.Or(p.Backup, id))
	}
	return kind.DoneWith(api.Textf("flattened %s", p.Volume), api.Textf("it no longer depends on %s", strings.Join(former, ", ")))
}

// judge uses the header and the tags, which are the same on every host.
func (k volumeFlatten) judge(ctx context.Context, r *flattenRun) error {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return err
	}
	replaced := r.IsPlanned && volume.ID != r.Plan.ID
	if inventory.IsGone(err) || replaced {
		return r.Plan.failed("it was removed or replaced")
	}

	content := k.Engine.Describe(ctx, volume, r.Plan.Format)
	imageIsFlat := content.FormatErr == nil && content.HeaderErr == nil && !needsCopy(content)
	chainDeclared := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return len(use.Backing) > 0 })
	chainTagged := hasLink(volume) || len(backingTags(volume)) > 0
	if imageIsFlat && !chainDeclared && !chainTagged {
		return r.Plan.success()
	}

	if k.Locking().LeftByExecutor(ctx, r.Command, volume) != nil {
		return kind.Undecided("the command may still be running: %s is locked", r.Plan.Volume)
	}
	return r.Plan.failed(r.Executor + " is unavailable; the data is intact: repeat the command")
}

func (k volumeFlatten) result(ctx context.Context, r *flattenRun) any {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return api.FlattenResult{Volume: r.Plan.Volume, Size: volume.Size, FormerBacking: r.Plan.formerBacking()}
}
