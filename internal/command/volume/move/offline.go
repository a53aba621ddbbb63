package move

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// An offline move copies disks that no guest is using, in a job. The locks and tags below apply to
// volumes; source_file.go describes what takes their place for files.
//
// Steps:
//  1. Lock each source exclusively, check it again, and create its destination, tagged as incomplete. Start the job,
//     which copies and verifies all disks (startOffline).
//  2. Once the job has succeeded, verify that the command has held all volumes exclusively without interruption
//     (secureDisks). If it has not, or if the job has failed or the command was cancelled, abort the move.
//  3. Store the plan as an intent in the guest's record, if there is a guest (prepareCommit).
//  4. Tag every destination with model.TagPivot, which marks it as verified (commitOffline).
//  5. Tag every source as superseded. The source gets model.TagPivot in the same step, which distinguishes this move
//     from another one that has superseded it.
//  6. For each disk, update the definitions on all hosts, commit the destination, and remove model.TagPivot from the source.
//  7. Remove the intent, and release the command's holds.
//
// Commit point: the superseded tag on the first source. No guest can start from that volume afterwards, so Finish no
// longer aborts the move, even if it is cancelled.
//
// After a crash: the job and the command's locks outlive the daemon. The next daemon repeats Finish, which sees from
// the tags whether the move is committed, and continues.
//
// If the host fails, the locks are lost. Before the commit point, the guest can start from its sources, and the executor
// aborts the move when it returns; it keeps a copy that may be the only complete one (abortOffline). After the commit
// point, the guest cannot start until Recover has completed the move or, if step 5 was unfinished, has undone it.
// Without a record, only the executor completes the move, and it leaves an unfinished step 5 to the administrator.

// copyPlan returns how a disk is copied: as it is, unless the image is converted or rewritten.
func (p movePlan) copyPlan(disk moveDisk) copies.Plan {
	args := api.CopyArgs{Source: disk.Volume, Destination: disk.Dest, Format: disk.Format, ToFormat: disk.ToFormat, Bandwidth: p.Bandwidth}
	if !disk.reencodes() {
		args.Format = storage.Raw
		args.ToFormat = storage.Raw
	}
	return copies.Plan{CopyArgs: args, SourceID: disk.SourceID, Size: disk.Size}
}

// startOffline acquires the sources, creates the destinations and starts a job that copies the disks side by side
// with the given copies.
func (k mover) startOffline(ctx context.Context, cmd command.Command, plan movePlan, copies []step.Disk) error {
	work := plan.work(cmd.Key)
	var rebases []job.Step
	for _, disk := range plan.Disks {
		content, err := k.acquireSource(ctx, work, plan, &disk)
		if err != nil {
			return err
		}
		copySteps, target, err := k.prepareCopy(ctx, work, plan.copyPlan(disk), disk, content)
		if err != nil {
			return err
		}

		var steps []job.Step
		if disk.fromFile() {
			steps = append(steps, job.Step{Argv: step.CheckStep(imagefile.Image{File: disk.File, Format: disk.Format})})
		}
		copies = append(copies, step.Disk{Name: disk.Dest, Steps: append(steps, copySteps...)})
		if disk.Rebase {
			rebases = append(rebases, rebaseSteps(content, target)...)
		}
	}
	steps := append(step.SideBySide(plan.Bandwidth, copies...), rebases...)
	return jobrun.Start(ctx, k.Jobs, cmd.Key, "move "+fromTo(plan.Disks), steps)
}

// rebaseSteps returns the steps that store the absolute path of the source's backing image in the header of its copy.
func rebaseSteps(content storage.Volume, target dest.Target) []job.Step {
	backing := content.Backing[0]
	backingFormat := cmp.Or(content.Image.Header.BackingFormat, backing.Format)
	argv := []string{
		"qemu-img", "rebase", "-u", "-t", "writeback", "-f", storage.Qcow2, "-F", backingFormat, "-b", backing.Path, target.Path(),
	}
	return step.WithFiles(job.Steps("", argv), target.File)
}

// acquireSource locks a source volume, repeats the checks of the plan, and describes the source as it is now.
func (k mover) acquireSource(ctx context.Context, work activation.Owner, plan movePlan, disk *moveDisk) (storage.Volume, error) {
	if disk.fromFile() {
		return k.recheckFile(ctx, plan, disk)
	}

	src, err := k.Engine.Acquire(ctx, work, disk.Volume, model.RoleWritable)
	if err != nil {
		return storage.Volume{}, err
	}
	if src.ID != disk.SourceID || src.Size != disk.Size {
		return storage.Volume{}, refuse.InUse("%s was replaced or resized after the command was submitted; repeat the command", disk.Volume)
	}
	if err := checkMovable(src); err != nil {
		return storage.Volume{}, err
	}
	return k.describeMovable(ctx, plan, disk, src)
}

// prepareCopy creates the destination of a disk. It returns the steps that fill it, and the destination itself.
func (k mover) prepareCopy(
	ctx context.Context, work activation.Owner, plan copies.Plan, disk moveDisk, content storage.Volume,
) ([]job.Step, dest.Target, error) {
	length := content.VirtualSize() // bytes to copy
	var volumes []model.Volume      // the job verifies that these are still the same
	if disk.fromFile() {
		plan.Chain = disk.File.Ref()
		content.Image.Path = disk.File.Ref()
	} else {
		volumes = append(volumes, content.Volume)
	}

	if plan.Method().Verbatim() {
		length = disk.Size
	} else if content.Image.Header.Backing != "" {
		// The definition overrides the backing image that the header names.
		plan.Chain = qemuimg.ChainName(content.Image, nil)
	}
	if copyplan.IsThin(disk.Tags) {
		plan.Options = content.Image.Header.Options
		if plan.Method().Verbatim() && !disk.fromFile() {
			// Copy the volume only up to the end of its image.
			length = k.Sizer().ImageEnd(ctx, content.Volume)
			plan.Chain = copies.Head(disk.Volume, length)
		}
	}

	// A volume can be larger than the file or raw disk that it receives, so the space behind the copied bytes must be zeroed.
	var copied int64
	if disk.ToFormat == storage.Raw || (disk.fromFile() && plan.Method().Verbatim()) {
		copied = length
	}
	target, err := k.createDest(ctx, work, disk, content, copied)
	if err != nil {
		return nil, dest.Target{}, err
	}
	if !disk.toFile() {
		volumes = append(volumes, target.Volume)
	}

	options := plan.Copy()
	if disk.fromDevice() {
		options.From.Direct = true // this host's cache lacks what other hosts have written
	}
	source := dest.Image{Deps: k.Deps, Volume: content.Volume, File: disk.File, Qcow2: content.Image.Format == storage.Qcow2}
	steps, err := target.FillFrom(ctx, source, options, length)
	if err != nil {
		return nil, dest.Target{}, err
	}
	return append(job.Steps("", step.SameStep(volumes...)), steps...), target, nil
}
