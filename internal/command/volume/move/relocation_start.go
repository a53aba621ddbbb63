package move

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// startRelocation copies the images beside the block copies of a running guest, whose new backing chain QEMU opens only at
// the pivot.
func (k mover) startRelocation(ctx context.Context, cmd command.Command, plan movePlan) error {
	work, reloc := plan.work(cmd.Key), plan.Relocation
	if reloc.Tree != "" { // the lock excludes snapshot commands
		switch wr, err := k.Records().Open(ctx, work, reloc.UUID, "", ""); {
		case errors.Is(err, record.ErrNone):
		case err != nil || treeDigest(wr.Record) != reloc.Tree:
			return cmp.Or(err, deps.InUse("the snapshots of guest %s changed after the command was submitted; repeat the command", reloc.Guest))
		}
	}
	var steps []job.Step
	for _, img := range reloc.Images {
		more, err := k.prepareImage(ctx, work, reloc.UUID, img, plan.Bandwidth)
		if err != nil {
			return err
		}
		steps = append(steps, more...)
	}
	if !plan.running() && len(plan.Disks) > 0 {
		return k.startOffline(ctx, cmd, plan, steps)
	}
	if err := k.startLive(ctx, cmd, plan); err != nil || len(steps) == 0 {
		return err
	}
	return deps.StartJob(ctx, k.Jobs, cmd.Key, "copy "+reloc.Images[len(reloc.Images)-1].Volume+" with its backing images", steps)
}

// prepareImage locks an image and creates its copy. It returns the steps that fill and verify that.
func (k mover) prepareImage(ctx context.Context, work activation.Work, guest string, img image, bandwidth int64) ([]job.Step, error) {
	src, err := deps.AcquirePlanned(ctx, k.Engine, work, img.Volume, img.ID, img.Role)
	if err == nil {
		err = deps.CheckComplete(src)
	}
	if err != nil {
		return nil, err
	}
	length := src.Size
	if img.Format == deps.FormatQcow2 {
		length = k.Sizer().ImageEnd(ctx, src)
	}
	if img.Copied {
		return k.verifyCopy(ctx, work, img, src, length)
	}
	if src.Format() != deps.FormatQcow2 { // without its overlay it counts as raw, and a later move compares all of it
		length = src.Size
	}
	tags := []string{model.TagCopyOf + img.ID.LV}
	if _, linked := src.HasTagOf(model.TagBacking); linked {
		tags = k.withBackingTag(ctx, append(tags, model.TagBacking), img.Backing)
	}
	to, err := dest.Volume{Deps: k.Deps, Work: work, Name: img.Dest, Guest: guest}.Create(ctx, dest.Spec{Size: src.Size, Tags: tags})
	cp := qemuimg.Copy{From: rawRange(img.Volume, 0, length), To: qemuimg.Image{Format: deps.FormatRaw}, Bandwidth: bandwidth}
	return append(job.Steps("", step.SameStep(src, to.Volume)), to.Fill(cp, length)...), err
}

func rawRange(volume string, from, to int64) qemuimg.Image {
	n := qemuimg.Node{"driver": deps.FormatRaw, "offset": from, "size": to - from, "file": qemuimg.Node{"filename": deps.Device(volume)}}
	return qemuimg.Image{Name: qemuimg.JSONName(n), Format: deps.FormatRaw, Direct: true}
}

// verifyCopy compares an earlier copy with its original, because either may have changed since. It compares the headers
// itself, and returns the step for the rest.
func (k mover) verifyCopy(ctx context.Context, work activation.Work, img image, src model.Volume, length int64) ([]job.Step, error) {
	dst, err := k.Engine.Acquire(ctx, work, img.Dest, model.RoleBacking)
	if err != nil {
		return nil, err
	}
	head := storage.Range{Length: min(length, deps.Mebibyte) / 2}
	want, err := k.Sizer().Reader(ctx, src)(head)
	got, unread := k.Sizer().Reader(ctx, dst)(head)
	if err = cmp.Or(err, unread); err == nil && img.Backing != "" {
		err = storage.SetBacking(want, img.Backing)
	}
	if err != nil || !dst.CopyOf(src) || !bytes.Equal(want, got) {
		return nil, cmp.Or(err, deps.InUse("%s is no longer an exact copy of %s; move it to another volume group first", img.Dest, img.Volume))
	}
	cp := qemuimg.Copy{From: rawRange(img.Volume, head.Length, length), To: rawRange(img.Dest, head.Length, length)}
	return append(job.Steps("", step.SameStep(src, dst)), job.Step{Argv: cp.Compare(), Phase: "verifying", Bytes: length}), nil
}

// withBackingTag makes the backing tag, if there is one, refer to the volume at a path.
func (k mover) withBackingTag(ctx context.Context, tags []string, path string) []string {
	rest := withoutTags(tags, model.TagBacking)
	if below, err := k.Engine.Lookup(ctx, path); err == nil && !slices.Equal(rest, tags) { // the header protects it too
		return append(rest, model.TagBacking+below.ID.LV)
	}
	return rest
}

// hasJob reports whether a relocation copies anything with qemu-img.
func (p movePlan) hasJob() bool {
	return len(p.Relocation.Images) > 0 || !p.running() && len(p.Disks) > 0
}

func (k mover) relocationStatus(ctx context.Context, cmd command.Command, plan movePlan) command.Status {
	status, report := command.Status{Where: command.Ended}, job.Report{}
	if plan.hasJob() {
		status, report = deps.JobStatus(ctx, k.Jobs, cmd.Key)
	}
	if plan.running() && len(plan.Disks) > 0 && (report.OK() || !plan.hasJob()) {
		return k.liveStatus(ctx, plan)
	}
	return status
}
