package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// finishRelocation lets the disks switch once the images are ready. Each disk takes its images along; see adoptCopies.
func (k mover) finishRelocation(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	work, reloc := plan.work(cmd.Key), plan.Relocation
	if cmd.Rebooted && reloc.UUID == "" { // hand over the definitions that were changed here, before the next move changes them elsewhere
		k.Registry.Rescan(ctx)
		for _, e := range k.Registry.Entries() {
			tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, e.UUID)) // the registry reports and repeats a failure
		}
	}
	failure, err := k.linkCopies(ctx, cmd, plan, status)
	if err != nil {
		return command.Verdict{}, err
	}
	verdict := command.Verdict{Outcome: command.Done}
	if len(plan.Disks) > 0 {
		cmd.Aborted, cmd.Cancelled = cmd.Cancelled == "", cmp.Or(cmd.Cancelled, failure) // this aborts the disks, unless they have begun to switch
		if verdict, err = k.finishDisks(ctx, cmd, plan, status); err != nil || verdict.Outcome == command.NotYet {
			return verdict, err
		}
	}
	if verdict.Outcome == command.Done {
		note, err := k.finishRest(ctx, work, plan, failure)
		if deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			verdict.Outcome, note = command.NotDone, "; the move is incomplete: "+err.Error()
		}
		verdict.Reason = strings.TrimPrefix(verdict.Reason+note, "; ")
	}
	for _, img := range slices.Backward(reloc.Images) {
		out := dest.NewVolume(k.Deps, work, img.Dest)
		state, _, err := out.State(ctx)
		var note string
		if state == dest.Incomplete {
			note, err = out.Discard(ctx)
		}
		if verdict.Reason += note; err != nil {
			return command.Verdict{}, err
		}
	}
	return k.Conclude(ctx, cmd.Key, verdict)
}

// linkCopies gives the verified copies their new backing images, or returns why they cannot be used.
func (k mover) linkCopies(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (failure string, _ error) {
	if plan.hasJob() {
		if report, err := deps.JobResult(ctx, k.Jobs, cmd.Key); err != nil || !report.OK() {
			return deps.FailureReason(k.Jobs, cmd, report, status.Began), err
		}
	}
	work, copies := plan.work(cmd.Key), slices.Clone(plan.Relocation.Images)
	for _, disk := range plan.Disks {
		if disk.Chain != nil && !plan.running() {
			copies = append(copies, image{Volume: disk.Volume, ID: disk.SourceID, Dest: disk.Dest, Backing: disk.Chain[1].Path})
		}
	}
	for _, img := range copies {
		state, volume, err := dest.NewVolume(k.Deps, work, img.Dest).State(ctx)
		switch {
		case err != nil:
			return "", err
		case !k.Holds(work, model.Volume{ID: img.ID}), !img.Copied && !k.Holds(work, volume):
			return "the command has lost its lock on " + img.Volume + " or its copy; repeat it", nil
		case state == dest.Incomplete && img.Backing != "":
			if err := storage.RewriteBacking(ctx, k.Resolver.Root+deps.Device(img.Dest), img.Backing); err != nil {
				return fmt.Sprintf("cannot set the backing image of %s: %v", img.Dest, err), ctx.Err()
			}
		}
	}
	return "", nil
}

// carries reports whether an image switches together with a disk.
func (d moveDisk) carries(img image) bool { return d.needs(img) || d.Root != "" && img.Root == d.Root }

// adoptCopies completes the images of a disk that has switched to top, and updates the snapshots.
func (k mover) adoptCopies(ctx context.Context, work activation.Work, plan movePlan, disk moveDisk, top model.Volume) error {
	reloc, layer := plan.Relocation, []string{model.TagLayer + plan.Relocation.UUID}
	if disk.Root != "" {
		if err := k.Engine.Retag(ctx, work, top, layer, nil); err != nil {
			return err
		}
	}
	if err := k.adoptImages(ctx, work, reloc, reloc.withAncestors(disk.carries), map[string]model.Volume{pathOf(disk.Volume): top}); err != nil {
		return err
	}
	return k.retagSource(ctx, work, disk, nil, layer)
}

// adoptImages commits the copies of images, and puts them and the given ones into the guest's snapshots.
func (k mover) adoptImages(ctx context.Context, work activation.Work, reloc *relocation, images []image, copies map[string]model.Volume) (err error) {
	for _, img := range images {
		if copies[deps.Device(img.Volume)], err = k.commitImage(ctx, work, reloc.UUID, img); err != nil {
			return err
		}
	}
	if reloc.UUID == "" {
		return nil
	}
	if err := k.updateTree(ctx, work, reloc.UUID, copies); err != nil {
		return err
	}
	for _, img := range images {
		if img.Root != "" {
			retired := k.retireLayer(ctx, work, reloc.UUID, img)
			err = cmp.Or(err, retired)
		}
	}
	return err
}

// commitImage gives a copy the tags and properties of its original.
func (k mover) commitImage(ctx context.Context, work activation.Work, guest string, img image) (model.Volume, error) {
	out := dest.Volume{Deps: k.Deps, Work: work, Name: img.Dest, KeepSize: true, Guest: guest}
	if state, _, err := out.State(ctx); err != nil || state != dest.Incomplete {
		volume, unread := k.Engine.Lookup(ctx, img.Dest)
		return volume, cmp.Or(err, unread)
	}
	src, err := k.Engine.Lookup(ctx, img.Volume)
	if err == nil {
		out.Properties, err = k.Engine.Properties(ctx, src)
	}
	var disk model.Disk
	if err == nil {
		disk, err = deps.DiskOf(ctx, k.Deps, src)
	}
	if err == nil {
		out.Tags = model.WithDisk(withoutTags(src.Tags, model.TagCommand, model.TagCopyOf, model.TagBacking, model.TagPivot), disk)
		_, err = out.Commit(ctx)
	}
	volume, unread := k.Engine.Lookup(ctx, img.Dest)
	return volume, cmp.Or(err, unread)
}

func (k mover) updateTree(ctx context.Context, work activation.Work, uuid string, copies map[string]model.Volume) error {
	wr, err := k.Records().Open(ctx, work, uuid, "", "")
	if errors.Is(err, record.ErrNone) || err == nil && wr.Sections[record.Snapshots.Name] == nil {
		return nil
	} else if err != nil {
		return err
	}
	return record.Snapshots.Update(ctx, wr, func(tree *chain.Tree) error {
		tree.Relocate(copies)
		return nil
	})
}

// retireLayer supersedes the original of a snapshot layer, unless another guest is based on it.
func (k mover) retireLayer(ctx context.Context, work activation.Work, uuid string, img image) error {
	src, err := k.observeSource(ctx, work.Key, moveDisk{Volume: img.Volume, SourceID: img.ID})
	if err != nil || !src.HasTag(model.TagLayer+uuid) {
		return err
	}
	content := k.Engine.Describe(ctx, src.Volume, "")
	if content.Incomplete != nil || slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return use.UUID != uuid }) {
		return k.Engine.Retag(ctx, work, src.Volume, nil, []string{model.TagLayer + uuid})
	}
	return k.retire(ctx, work, src.Volume)
}

// retire leaves an original that no guest can start from, and that can be deleted.
func (k mover) retire(ctx context.Context, work activation.Work, volume model.Volume) error {
	add, del := []string{model.TagSuperseded}, model.FrozenTags()
	if uuid, tagged := volume.HasTagOf(model.TagLayer); tagged {
		add, del = append(add, model.TagLeftover+uuid), append(del, model.TagLayer+uuid)
	}
	return k.Engine.Retag(ctx, work, volume, add, del)
}

// redefineChain replaces the backing images that the definitions may declare.
func (k mover) redefineChain(ctx context.Context, disk moveDisk) (failed error) {
	images := slices.Clone(disk.Chain)
	images[0].Path = pathOf(disk.Dest)
	for _, user := range disk.Users { // redefineAll has reported the hosts that do not answer
		err := k.Updater().Apply(api.WithWarnings(ctx, func(api.Warning) {}), definition.Change{Guest: user.Guest, UUID: user.UUID, Disks: map[string][]api.Image{user.Target: images}, SameTop: true})
		failed = cmp.Or(failed, err)
	}
	return failed
}

// finishRest switches the images that no disk has taken along, and moves the record.
func (k mover) finishRest(ctx context.Context, work activation.Work, plan movePlan, failure string) (note string, err error) {
	reloc := plan.Relocation
	rest := reloc.withAncestors(func(img image) bool {
		return reloc.UUID == "" || img.Root != "" && !slices.ContainsFunc(plan.Disks, func(disk moveDisk) bool { return disk.carries(img) })
	})
	switch {
	case len(rest) == 0:
	case failure != "":
		return "", errors.New(failure)
	case reloc.UUID == "":
		note, err = k.replaceVolume(ctx, work, reloc)
	default:
		err = k.adoptImages(ctx, work, reloc, rest, map[string]model.Volume{})
	}
	for _, img := range reloc.Images {
		note += fmt.Sprintf("; %s is a verified copy of %s", img.Dest, img.Volume)
		if img.Root == "" && reloc.UUID != "" {
			note += deps.KeptBase
		} else if img.Root != "" {
			note += ", which remains until you delete it"
		}
	}
	if err != nil || reloc.Record == "" {
		return note, err
	}
	if _, err := k.Engine.Lookup(ctx, reloc.Record); deps.IsNotFound(err) { // its removal is the last step
		return note, nil
	}
	if len(k.Engine.HoldsBy(reloc.UUID)) > 0 {
		work.Guest = reloc.UUID
	}
	return note + "; the record is in " + reloc.RecordVG, k.Registry.MoveRecord(ctx, work, reloc.UUID, reloc.RecordVG)
}
