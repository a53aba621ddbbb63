package move

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// copyPlan returns the copy plan of a disk: byte for byte unless the image is converted or rewritten.
func (p movePlan) copyPlan(disk moveDisk) deps.CopyPlan {
	from, to := disk.Format, disk.ToFormat
	if from == to && !disk.Rewrite {
		from, to = deps.FormatRaw, deps.FormatRaw
	}
	return deps.CopyPlan{
		CopyArgs: api.CopyArgs{Source: disk.Volume, Destination: disk.Dest, Format: from, ToFormat: to, Bandwidth: p.Bandwidth},
		SourceID: disk.SourceID, Size: disk.Size,
	}
}

// startOffline acquires the sources, creates the destinations and starts a job that copies the disks in sequence,
// after the given steps.
func (k mover) startOffline(ctx context.Context, cmd command.Command, plan movePlan, copies []job.Step) error {
	work := plan.work(cmd.Key)
	var rebases []job.Step
	for _, disk := range plan.Disks {
		content, err := k.acquireSource(ctx, work, plan, &disk)
		if err != nil {
			return err
		}
		steps, to, err := k.prepareCopy(ctx, work, plan.copyPlan(disk), disk, content)
		if err != nil {
			return err
		}
		if disk.fromFile() {
			copies = append(copies, job.Step{Argv: step.CheckStep(imagefile.Image{File: disk.File, Format: disk.Format})})
		}
		copies = append(copies, steps...)
		if disk.Rebase {
			below := content.Backing[0]
			rebase := []string{"qemu-img", "rebase", "-u", "-t", "writeback", "-f", deps.FormatQcow2, "-F", cmp.Or(content.Image.Header.BackingFormat, below.Format), "-b", below.Path, to.Path()}
			rebases = append(rebases, step.WithFiles(job.Steps("", rebase), to.File)...)
		}
	}
	return deps.StartJob(ctx, k.Jobs, cmd.Key, "move "+fromTo(plan.Disks), append(copies, rebases...))
}

// acquireSource locks a source volume, and repeats the checks of the plan.
func (k mover) acquireSource(ctx context.Context, work activation.Work, plan movePlan, disk *moveDisk) (storage.Volume, error) {
	if disk.fromFile() {
		return k.recheckFile(ctx, plan, disk)
	}
	src, err := k.Engine.Acquire(ctx, work, disk.Volume, model.RoleWritable)
	if err != nil {
		return storage.Volume{}, err
	}
	if src.ID != disk.SourceID || src.Size != disk.Size {
		return storage.Volume{}, deps.InUse("%s was replaced or resized after the command was submitted; repeat the command", disk.Volume)
	}
	if err := checkMovable(src); err != nil {
		return storage.Volume{}, err
	}
	return k.describeMovable(ctx, plan, disk, src)
}

// prepareCopy creates the destination of a disk. It also returns the steps that fill it.
func (k mover) prepareCopy(ctx context.Context, work activation.Work, plan deps.CopyPlan, disk moveDisk, content storage.Volume) (steps []job.Step, to dest.Target, err error) {
	volumes, virtual := []model.Volume{content.Volume}, content.VirtualSize()
	if disk.fromFile() {
		volumes, plan.Chain, content.Image.Path = nil, disk.File.Ref(), disk.File.Ref()
	}
	if plan.Bytewise() {
		virtual = disk.Size
	} else if content.Image.Header.Backing != "" { // overridden by the definition
		plan.Chain = qemuimg.ChainName(content.Image, nil)
	}
	if deps.IsThin(disk.Tags) {
		if plan.Options = content.Image.Header.Options; plan.Bytewise() && !disk.fromFile() {
			virtual = k.Sizer().ImageEnd(ctx, content.Volume)
			plan.Chain = deps.Head(disk.Volume, virtual)
		}
	}
	var copied int64
	if disk.fromFile() && plan.ToFormat == deps.FormatRaw {
		copied = virtual
	}
	if to, err = k.createDest(ctx, work, disk, content, copied); !disk.toFile() {
		volumes = append(volumes, to.Volume)
	}
	return append(job.Steps("", step.SameStep(volumes...)), to.Fill(plan.Copy(), virtual, disk.File)...), to, err
}
