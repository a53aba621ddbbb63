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

// copyOf returns the copy plan of a disk: byte for byte unless the image is converted or rewritten.
func (p movePlan) copyOf(d moveDisk) deps.CopyPlan {
	from, to := d.Format, d.ToFormat
	if from == to && !d.Rewrite {
		from, to = deps.FormatRaw, deps.FormatRaw
	}
	return deps.CopyPlan{
		CopyArgs: api.CopyArgs{Source: d.Volume, Destination: d.Dest, Format: from, ToFormat: to, Bandwidth: p.Bandwidth},
		SourceID: d.SourceID, Size: d.Size,
	}
}

// startOffline acquires the sources, creates the destinations and starts a job that copies the disks in sequence,
// after the given steps.
func (k mover) startOffline(ctx context.Context, c command.Command, p movePlan, copies []job.Step) error {
	w := p.work(c.Key)
	var rebases []job.Step
	for _, d := range p.Disks {
		content, err := k.acquireSource(ctx, w, p, &d)
		if err != nil {
			return err
		}
		steps, to, err := k.prepareCopy(ctx, w, p.copyOf(d), d, content)
		if err != nil {
			return err
		}
		if d.fromFile() {
			copies = append(copies, job.Step{Argv: step.CheckStep(imagefile.Image{File: d.File, Format: d.Format})})
		}
		copies = append(copies, steps...)
		if d.Rebase {
			below := content.Backing[0]
			rebase := []string{"qemu-img", "rebase", "-u", "-t", "writeback", "-f", deps.FormatQcow2, "-F", cmp.Or(content.Image.Header.BackingFormat, below.Format), "-b", below.Path, to.Path()}
			rebases = append(rebases, step.WithFiles(job.Steps("", rebase), to.File)...)
		}
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, "move "+fromTo(p.Disks), append(copies, rebases...))
}

// acquireSource locks a source volume, and repeats the checks of the plan.
func (k mover) acquireSource(ctx context.Context, w activation.Work, p movePlan, d *moveDisk) (storage.Volume, error) {
	if d.fromFile() {
		return k.reopenFile(ctx, p, d)
	}
	src, err := k.Engine.Acquire(ctx, w, d.Volume, model.RoleWritable)
	if err != nil {
		return storage.Volume{}, err
	}
	if src.ID != d.SourceID || src.Size != d.Size {
		return storage.Volume{}, deps.InUse("%s was replaced or resized after the command was submitted; repeat the command", d.Volume)
	}
	if err := movableVolume(src); err != nil {
		return storage.Volume{}, err
	}
	return k.movable(ctx, p, d, src)
}

// prepareCopy creates the destination of a disk. It also returns the steps that fill it.
func (k mover) prepareCopy(ctx context.Context, w activation.Work, plan deps.CopyPlan, d moveDisk, content storage.Volume) (steps []job.Step, to dest.Target, err error) {
	volumes, virtual := []model.Volume{content.Volume}, content.VirtualSize()
	if d.fromFile() {
		volumes, plan.Chain, content.Image.Path = nil, d.File.Ref(), d.File.Ref()
	}
	if plan.Bytewise() {
		virtual = d.Size
	} else if content.Image.Header.Backing != "" { // overridden by the definition
		plan.Chain = qemuimg.ChainName(content.Image, nil)
	}
	if deps.IsThin(d.Tags) {
		if plan.Options = content.Image.Header.Options; plan.Bytewise() && !d.fromFile() {
			virtual = k.Sizer().ImageEnd(ctx, content.Volume)
			plan.Chain = deps.Head(d.Volume, virtual)
		}
	}
	var copied int64
	if d.fromFile() && plan.ToFormat == deps.FormatRaw {
		copied = virtual
	}
	if to, err = k.create(ctx, w, d, content, copied); !d.toFile() {
		volumes = append(volumes, to.Volume)
	}
	return append(job.Steps("", step.SameStep(volumes...)), to.Fill(plan.Copy(), virtual, d.File)...), to, err
}
