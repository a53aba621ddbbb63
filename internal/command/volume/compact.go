package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeCompact implements volume.compact for an idle volume. The command type itself is compactor, in compact_live.go, which
// deals with the disks of running guests and passes the rest on.
//
// Steps:
//  1. Start acquires the volume exclusively, removes the scratch volume of an earlier command, and creates a new one.
//  2. A job rewrites the image to the scratch volume and verifies it.
//  3. Finish tags the volume as incomplete and as being compacted.
//  4. It copies the rewritten image back, so that the volume keeps its name and UUID, and reads each part back.
//  5. It removes both tags.
//  6. It tags the volume as thin, reduces it to its image plus the headroom, and removes the scratch volume.
//
// An image that cannot be rewritten gets only the lock and step 6. Steps 3 to 5 are also omitted if the rewritten image
// is no smaller.
//
// Commit point: step 3. From then until step 5, the scratch volume is the only complete copy, and even a cancelled
// command copies it back.
//
// After a crash: before the commit point the volume is unchanged. A restarted daemon still holds it, and continues. A
// restarted host does not, so a guest may have written to it: the executor removes the scratch volume and fails the
// command. After the commit point the tags keep guests from starting. The copy is then repeated by the executor, or on
// any host by another compaction or by the next 'guest start' (Recover). After step 5 the volume is complete, and at
// worst larger than necessary.
type volumeCompact struct{ deps.Deps }

// compactPlan is the stored plan.
type compactPlan struct {
	api.CompactArgs
	ID  model.VolumeID `json:"id"`
	Old int64          `json:"old"` // size of the volume before
	// Scratch is the size of the scratch volume, or 0 if there is no job. Note then gives the reason, with the separator
	// that joins it to the result.
	Scratch int64  `json:"scratch,omitempty"`
	Note    string `json:"note,omitempty"`
	// Live is set if the volume is compacted by moving it twice, as the disk of a running guest must be.
	Live bool `json:"live,omitempty"`

	obstacle string // why the image is not rewritten, for Explain
}

// rewrites reports whether the command has a job that rewrites the image.
func (p compactPlan) rewrites() bool { return p.Scratch > 0 }

type compactRun = kind.Run[compactPlan]

// work returns that of an idle volume.
func (k volumeCompact) work(plan compactPlan) kind.Work[compactPlan] {
	work := kind.Job(k.Jobs, k.start, k.finish)
	if !plan.rewrites() {
		work.Status = nil
	}
	return work
}

func (k volumeCompact) Plan(ctx context.Context, args api.CompactArgs) (command.Plan, error) {
	volume, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	oldScratch, err := findScratch(ctx, k.Deps, volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.Engine.Free(ctx, activation.Owner{}, volume, model.RoleWritable); err != nil {
		return command.Plan{}, err
	}

	args.Volume = volume.Name()
	plan := compactPlan{CompactArgs: args, ID: volume.ID, Old: volume.Size}
	if !oldScratch.pending { // otherwise the image has been rewritten, and only needs to be copied back
		if err := k.planRewrite(ctx, &plan, volume, oldScratch); err != nil {
			return command.Plan{}, err
		}
	}
	return command.Plan{Targets: []command.Target{command.VolumeTarget(volume, false)}, Record: plan, Backend: plan.rewrites()}, nil
}

// compactable describes a volume, or refuses it unless it may become smaller than its disk.
func (k volumeCompact) compactable(ctx context.Context, volume model.Volume, format string) (storage.Volume, error) {
	content, describeErr := k.Sources().Describe(ctx, volume, format, storage.Copy)
	if err := managedlv.CheckCurrent(volume); err != nil {
		return storage.Volume{}, err
	}
	if describeErr != nil {
		return storage.Volume{}, describeErr
	}
	if content.FormatErr != nil {
		return storage.Volume{}, content.FormatErr
	}
	if content.Incomplete != nil {
		return storage.Volume{}, content.Incomplete
	}
	if err := content.CheckLockable(k.Host); err != nil {
		return storage.Volume{}, err
	}
	return content, checkMayBeThin(volume, content)
}

// checkMayBeThin refuses anything but the writable qcow2 image of a disk.
func checkMayBeThin(volume model.Volume, content storage.Volume) error {
	name := volume.Name()
	use, isNotDisk := content.Use(api.PartDevice, api.PartData)
	switch {
	case volume.Frozen():
		return refuse.Unsupported("%s is a layer that a snapshot has frozen; compact the guest's current volume instead", name)
	case volume.HasTag(model.TagShared):
		return refuse.Unsupported("%s is a template and may be active on several hosts; run %s first",
			name, api.Advise("virtlvm volume template --undo %s", name))
	case content.Image.Format != storage.Qcow2:
		return refuse.Unsupported("%s is raw, and only qcow2 volumes can be compacted; "+
			"convert it by moving it to another volume group with %s",
			name, api.Advise("virtlvm volume move %s --to-vg VG --thin", name))
	case volume.Format() == storage.Raw:
		return refuse.Unsupported("%s is tagged as raw; correct its tag %s first", name, model.TagFormat)
	case isNotDisk:
		return refuse.Unsupported("%s %s; only disks can be thin", name, storage.Describe(use))
	}
	return nil
}

// rewriteObstacle returns why qemu-img cannot rewrite an image without loss, or "" if it can.
func rewriteObstacle(content storage.Volume) string {
	header := content.Image.Header
	_, usedAsBacking := content.Use(api.PartBacking)
	headerNamesBacking := header.Backing != ""
	hasChain := len(content.Backing) > 0
	switch {
	case content.Image.Encrypted():
		return "it is encrypted"
	case header.Snapshots > 0:
		return "it has internal snapshots"
	case usedAsBacking || len(content.Overlays) > 0:
		return "it is a backing image"
	case !copyplan.Openable(content.Backing) || headerNamesBacking != hasChain:
		return "its backing chain does not consist of unencrypted volumes"
	}
	return ""
}

// planRewrite decides whether the image is rewritten. oldScratch is the scratch volume of an interrupted command, whose
// space counts as free.
func (k volumeCompact) planRewrite(ctx context.Context, plan *compactPlan, volume model.Volume, oldScratch scratchVolume) error {
	content, err := k.compactable(deps.SilenceOf(k.Deps).Planning(ctx), volume, plan.Format)
	if err != nil {
		return err
	}
	space, err := k.Engine.Space(ctx, volume.VG)
	if err != nil {
		return err
	}
	extent := space.Extent
	free := space.RoomToCompact()
	rewritten := copyplan.Decided(copyplan.Source{Volume: content}, copyplan.Wanted{Thin: true}, true)
	copySize, err := rewritten.End(ctx, k.Sizer())
	if err != nil {
		return err
	}
	need := copyplan.RoundUp(copySize+managedlv.Mebibyte+bitmapSpace(content.Image.Header), extent)

	obstacle := rewriteObstacle(content)
	if obstacle == "" && need > free+oldScratch.Size {
		obstacle = fmt.Sprintf("that needs %s of free space in %s", api.FormatSize(need), volume.VG)
	}
	if obstacle != "" {
		plan.obstacle = obstacle
		plan.Note = "; space within the image was not reclaimed because " + obstacle
		return nil
	}
	plan.Scratch = need
	return nil
}

// bitmapSpace returns the bytes to allow for the dirty bitmaps of an image.
func bitmapSpace(header storage.Header) int64 {
	const diskBytesPerBitmapByte = 1 << 15 // at a granularity of 4 KiB
	perBitmap := header.Size/diskBytesPerBitmapByte + 4*storage.ClusterSize(header.Options)
	return int64(header.Bitmaps) * perBitmap
}

// acquire locks the planned volume exclusively.
func (k volumeCompact) acquire(ctx context.Context, work activation.Owner, plan compactPlan) (model.Volume, error) {
	return managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Volume, plan.ID, model.RoleWritable)
}

func (k volumeCompact) start(ctx context.Context, r *compactRun) error {
	work := r.Owner()
	volume, err := k.acquire(ctx, work, r.Plan)
	if err != nil {
		return err
	}
	if !r.Plan.rewrites() {
		return nil
	}

	if _, err := k.removeScratch(ctx, work, volume); err != nil {
		return err
	}
	if !k.Locking().Holds(work, volume) { // a removal releases all holds
		volume, err = k.acquire(ctx, work, r.Plan)
		if err != nil {
			return err
		}
	}

	// The checks of Plan are repeated under the lock.
	content, err := k.compactable(deps.SilenceOf(k.Deps).Locking(ctx, work), volume, r.Plan.Format)
	if err != nil {
		return err
	}
	if obstacle := rewriteObstacle(content); obstacle != "" {
		return refuse.InUse("%s; repeat the command", obstacle)
	}
	if err := k.Sources().AcquireLayers(ctx, work, content.Backing); err != nil {
		return err
	}

	work.Compacts = true
	scratch, err := k.Engine.Create(ctx, work, scratchName(volume), r.Plan.Scratch, model.TagCompacts+volume.LV)
	if err != nil {
		return err
	}
	if err := k.Destinations().CreateTarget(ctx, content, managedlv.Device(scratch.Name()), storage.Qcow2, true); err != nil {
		return err
	}
	return jobrun.Start(ctx, k.Jobs, r.Key, "compact "+r.Plan.Volume, rewriteSteps(content, scratch, r.Plan.Bandwidth))
}

// rewriteSteps returns the steps that copy an image to the scratch volume and verify it. Both images have the same backing chain.
func rewriteSteps(content storage.Volume, scratch model.Volume, bandwidth int64) []job.Step {
	withChain := func(top storage.Layer) qemuimg.Image {
		return qemuimg.Image{Name: qemuimg.ChainName(top, content.Backing), Format: storage.Qcow2, Direct: true}
	}
	target := content.Image
	target.Path = managedlv.Device(scratch.Name())

	rewrite := qemuimg.Copy{
		From:      withChain(content.Image),
		To:        withChain(target),
		Empty:     len(content.Backing) == 0,
		Bitmaps:   content.Image.Header.Bitmaps > 0,
		Bandwidth: bandwidth,
	}
	if len(content.Backing) > 0 {
		rewrite.Backing = content.Backing[0].Path
	}
	return append(job.Steps("", step.SameStep(content.Volume, scratch)), step.CopySteps(rewrite, scratch.Size)...)
}
