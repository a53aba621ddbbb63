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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// startRelocation starts to copy the images and the disks. For a running guest, the job runs beside the mirrors, whose
// new backing chain QEMU opens only at the pivot.
func (k mover) startRelocation(ctx context.Context, r *moveRun) error {
	plan := r.Plan
	work := plan.work(r.Key)
	reloc := plan.Relocation
	if reloc.Tree != "" {
		if err := k.lockSnapshots(ctx, work, reloc); err != nil {
			return err
		}
	}

	var copies []step.Disk
	for _, img := range reloc.Images {
		imageSteps, err := k.prepareImage(ctx, work, reloc.UUID, img, plan.jobBandwidth())
		if err != nil {
			return err
		}
		copies = append(copies, step.Disk{Name: img.Dest, Steps: imageSteps})
	}

	if plan.hasOfflineDisks() {
		return k.startOffline(ctx, r.Command, plan, copies)
	}
	if err := k.startLive(ctx, r.Command, plan); err != nil {
		return err
	}
	if len(copies) == 0 {
		return nil
	}
	steps := step.SideBySide(plan.Bandwidth, copies...)
	return jobrun.Start(ctx, k.Jobs, r.Key, "copy "+reloc.lastImage().Volume+" with its backing images", steps)
}

// lockSnapshots locks the guest's record, if it has one, which excludes snapshot commands. It fails if the snapshots are
// no longer those of the plan.
func (k mover) lockSnapshots(ctx context.Context, work activation.Owner, reloc *relocation) error {
	writer, err := k.Records().Await(ctx, work, reloc.UUID, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := k.Registry.Refresh(ctx, reloc.UUID); err != nil {
		return err
	}
	if treeDigest(writer.Record) != reloc.Tree {
		return refuse.InUse("the snapshots of guest %s changed after the command was submitted; repeat the command", reloc.Guest)
	}
	return nil
}

// prepareImage locks an image and creates its copy. It returns the steps that fill and verify that. uuid is that of the
// guest, if there is one.
func (k mover) prepareImage(ctx context.Context, work activation.Owner, uuid string, img image, bandwidth int64) ([]job.Step, error) {
	src, err := managedlv.AcquirePlanned(ctx, k.Engine, work, img.Volume, img.ID, img.Role)
	if err != nil {
		return nil, err
	}
	if err := managedlv.CheckComplete(src); err != nil {
		return nil, err
	}

	length := src.Size
	if img.Format == storage.Qcow2 {
		length = k.Sizer().ImageEnd(ctx, src)
	}
	if img.Copied {
		return k.verifyCopy(ctx, work, img, src, length)
	}
	if src.Format() != storage.Qcow2 {
		// Without its overlay the volume counts as raw, and a later move compares all of it.
		length = src.Size
	}

	tags := []string{model.TagCopyOf + img.ID.LV}
	if _, hasBackingTag := src.HasTagOf(model.TagBacking); hasBackingTag {
		tags = k.withBackingTag(ctx, append(tags, model.TagBacking), img.Backing)
	}
	output := dest.Volume{Deps: k.Deps, Work: work, Name: img.Dest, Guest: uuid}
	target, err := output.Create(ctx, dest.Spec{Size: src.Size, Copied: src.Size, Tags: tags})
	if err != nil {
		return nil, err
	}

	rawCopy := qemuimg.Copy{From: rawRange(img.Volume, 0, length), To: qemuimg.Image{Format: storage.Raw}, Bandwidth: bandwidth}
	steps, err := target.FillFrom(ctx, dest.Image{Deps: k.Deps, Volume: src, Qcow2: src.Format() == storage.Qcow2}, rawCopy, length)
	if err != nil {
		return nil, err
	}
	return append(job.Steps("", step.SameStep(src, target.Volume)), steps...), nil
}

// rawRange returns the bytes of a volume from start up to end, as a raw image for qemu-img.
func rawRange(volume string, start, end int64) qemuimg.Image {
	node := qemuimg.Node{
		"driver": storage.Raw,
		"offset": start,
		"size":   end - start,
		"file":   qemuimg.Node{"filename": managedlv.Device(volume)},
	}
	return qemuimg.Image{Name: qemuimg.JSONName(node), Format: storage.Raw, Direct: true}
}

// verifyCopy compares an earlier copy with its original, because either may have changed since. It compares the headers
// itself, since they differ in the backing path, and returns the steps for the rest.
func (k mover) verifyCopy(ctx context.Context, work activation.Owner, img image, src model.Volume, length int64) ([]job.Step, error) {
	dst, err := k.Engine.Acquire(ctx, work, img.Dest, model.RoleBacking)
	if err != nil {
		return nil, err
	}

	original := dest.Image{Deps: k.Deps, Volume: src, Qcow2: img.Format == storage.Qcow2}
	hasTables, err := original.HasTables(ctx)
	if err != nil {
		return nil, err
	}

	head := storage.Range{Length: min(length, managedlv.Mebibyte) / 2}
	if hasTables {
		header, err := storage.ReadHeader(ctx, k.Resolver.Root+managedlv.Device(src.Name()), storage.Qcow2)
		if err != nil {
			return nil, err
		}
		head.Length = storage.ClusterSize(header.Options)
	}
	want, srcErr := k.Sizer().Reader(ctx, src)(head)
	got, dstErr := k.Sizer().Reader(ctx, dst)(head)
	if err := cmp.Or(srcErr, dstErr); err != nil {
		return nil, err
	}
	if img.Backing != "" {
		if err := storage.SetBacking(want, img.Backing); err != nil {
			return nil, err
		}
	}
	if !dst.CopyOf(src) || !bytes.Equal(want, got) {
		return nil, refuse.InUse("%s is no longer an exact copy of %s; move it to another volume group first", img.Dest, img.Volume)
	}

	steps := job.Steps("", step.SameStep(src, dst))
	if hasTables {
		rest := original.CopyTo(dest.Target{Volume: dst})
		rest.Start = head.Length
		return append(steps, rest.Verification(length)), nil
	}
	rest := qemuimg.Copy{From: rawRange(img.Volume, head.Length, length), To: rawRange(img.Dest, head.Length, length)}
	return append(steps, step.CompareStep(rest, length)), nil
}

// withBackingTag makes the backing tag, if there is one, refer to the volume at a path. If that volume cannot be found,
// the tag is dropped: the header of the overlay protects a backing image too.
func (k mover) withBackingTag(ctx context.Context, tags []string, path string) []string {
	others := withoutTags(tags, model.TagBacking)
	hasBackingTag := !slices.Equal(others, tags)
	backing, err := k.Engine.Lookup(ctx, path)
	if err != nil || !hasBackingTag {
		return others
	}
	return append(others, model.TagBacking+backing.ID.LV)
}

func (p movePlan) hasOfflineDisks() bool { return !p.running() && len(p.Disks) > 0 }

func (p movePlan) hasLiveDisks() bool { return p.running() && len(p.Disks) > 0 }

// hasJob reports whether a relocation copies anything with qemu-img.
func (p movePlan) hasJob() bool { return len(p.Relocation.Images) > 0 || p.hasOfflineDisks() }

// relocationStatus reports the job until it has succeeded, and then the mirrors.
func (k mover) relocationStatus(ctx context.Context, r *moveRun) (command.Status, error) {
	plan := r.Plan
	status := command.Status{State: command.Ended}
	if plan.hasJob() {
		var report job.Report
		status, report = kind.JobStatus(ctx, k.Jobs, r.Key)
		if !report.OK() {
			return status, nil
		}
	}
	if plan.hasLiveDisks() {
		return k.liveStatus(ctx, plan), nil
	}
	return status, nil
}

// cancelRelocation stops the job and the mirrors. It is not an error if a copy has already ended.
func (k mover) cancelRelocation(ctx context.Context, r *moveRun) error {
	if !r.Plan.running() {
		return k.Jobs.Stop(ctx, r.Key)
	}
	return errors.Join(k.abortMirrors(ctx, r.Plan), k.Jobs.Stop(ctx, r.Key))
}
