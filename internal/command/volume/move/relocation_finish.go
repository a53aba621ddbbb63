package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// finishRelocation lets the disks switch once the images are ready. Each disk takes its images along; see adoptCopies.
func (k mover) finishRelocation(ctx context.Context, r *moveRun) error {
	if r.Rebooted && !r.Plan.Relocation.hasGuest() {
		k.handOverDefinitions(ctx)
	}
	failure, err := k.linkCopies(ctx, r.Command, r.Plan, r.Status)
	if err != nil {
		return err
	}

	outcome := k.switchAll(ctx, r, failure)
	if kind.OutcomeOf(outcome) == command.NotYet {
		return outcome
	}
	if err := k.discardIncomplete(ctx, r); err != nil {
		return err
	}
	return outcome
}

// switchAll switches the disks, and then everything else. failure is why the copies cannot be used, if they cannot.
func (k mover) switchAll(ctx context.Context, r *moveRun, failure string) error {
	if len(r.Plan.Disks) > 0 {
		r.Command = abortedBy(r.Command, failure)
		outcome := k.finishDisks(ctx, r)
		if kind.OutcomeOf(outcome) != command.Done {
			return outcome
		}
	}

	r.Committed() // the disks have switched, and an interrupted attempt may have switched images too
	notes, err := k.finishRest(ctx, r.Plan.work(r.Key), r.Plan, failure)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		r.Note("the move is incomplete: %v", err)
		return kind.Failed("") // the notes begin with the disks that have moved
	}
	noteAll(r.Attempt, notes)
	return nil
}

// handOverDefinitions updates the records with the definitions that were changed on this host, before the next move
// changes them elsewhere.
func (k mover) handOverDefinitions(ctx context.Context) {
	k.Registry.Rescan(ctx)
	for _, entry := range k.Registry.Entries() {
		// The registry reports a failure, and repeats the update.
		tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, entry.UUID))
	}
}

// abortedBy returns the command as if a failure, if there is one, had cancelled it. That aborts the disks, unless they
// have begun to switch. A real cancellation takes precedence.
func abortedBy(cmd command.Command, failure string) command.Command {
	cmd.Aborted = cmd.Cancelled == ""
	if cmd.Aborted {
		cmd.Cancelled = failure
	}
	return cmd
}

// discardIncomplete removes the copies that were not committed, overlays first, and notes what remains.
func (k mover) discardIncomplete(ctx context.Context, r *moveRun) error {
	for _, img := range slices.Backward(r.Plan.Relocation.Images) {
		output := dest.NewVolume(k.Deps, r.Plan.work(r.Key), img.Dest)
		state, _, err := output.State(ctx)
		if err != nil {
			return err
		}
		if state != dest.Incomplete {
			continue
		}

		note, err := discard(ctx, output)
		if err != nil {
			return err
		}
		r.Note("%s", note)
	}
	return nil
}

// linkCopies gives the verified copies their new backing images, or returns why they cannot be used.
func (k mover) linkCopies(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (failure string, err error) {
	if plan.hasJob() {
		report, err := jobrun.Result(ctx, k.Jobs, cmd.Key)
		if err != nil {
			return "", err
		}
		if !report.OK() {
			// The failure must not be empty, because it is passed on as the reason of a cancellation (abortedBy).
			return cmp.Or(jobrun.FailureReason(k.Jobs, cmd, report, status.StartErr).Message, "the copy has failed"), nil
		}
	}

	// The copy of an offline disk needs its new backing path too. A mirror has had it from the start.
	copies := slices.Clone(plan.Relocation.Images)
	for _, disk := range plan.Disks {
		if disk.Chain != nil && !plan.running() {
			copies = append(copies, image{Volume: disk.Volume, ID: disk.SourceID, Dest: disk.Dest, Backing: disk.Chain[1].Path})
		}
	}

	work := plan.work(cmd.Key)
	for _, img := range copies {
		state, copyVolume, err := dest.NewVolume(k.Deps, work, img.Dest).State(ctx)
		if err != nil {
			return "", err
		}
		if !k.holdsImage(work, img, copyVolume) {
			return "the command has lost its lock on " + img.Volume + " or its copy; repeat it", nil
		}
		if state != dest.Incomplete || img.Backing == "" {
			continue
		}
		if err := storage.RewriteBacking(ctx, k.Resolver.Root+managedlv.Device(img.Dest), img.Backing); err != nil {
			return fmt.Sprintf("cannot set the backing image of %s: %v", img.Dest, err), ctx.Err()
		}
	}
	return "", nil
}

// holdsImage reports whether the command still holds an image and, if it has created one, the copy.
func (k mover) holdsImage(work activation.Owner, img image, copyVolume model.Volume) bool {
	if !k.Locking().Holds(work, model.Volume{ID: img.ID}) {
		return false
	}
	return img.Copied || k.Locking().Holds(work, copyVolume)
}

// carries reports whether an image switches together with a disk: it is the disk's backing image, or a layer of its snapshots.
func (d moveDisk) carries(img image) bool {
	layerOfDisk := d.Root != "" && img.Root == d.Root
	return d.needs(img) || layerOfDisk
}

// adoptCopies completes the images of a disk that has switched to the volume top, and updates the snapshots.
func (k mover) adoptCopies(ctx context.Context, work activation.Owner, plan movePlan, disk moveDisk, top model.Volume) error {
	reloc := plan.Relocation
	layerTag := []string{model.TagLayer + reloc.UUID}
	if disk.Root != "" {
		if err := k.Engine.Retag(ctx, work, top, layerTag, nil); err != nil {
			return err
		}
	}

	copies := map[string]model.Volume{pathOf(disk.Volume): top}
	if err := k.adoptImages(ctx, work, reloc, reloc.withAncestors(disk.carries), copies); err != nil {
		return err
	}
	return k.retagSource(ctx, work, disk, nil, layerTag)
}

// adoptImages commits the copies of images, and adds them to copies by the paths of their originals. If there is a guest,
// it then puts all of copies into the guest's snapshots, and retires the original layers.
func (k mover) adoptImages(
	ctx context.Context, work activation.Owner, reloc *relocation, images []image, copies map[string]model.Volume,
) error {
	for _, img := range images {
		// The copy is read after the commit, which changes its tags.
		commitErr := k.commitImage(ctx, work, reloc.UUID, img)
		copyVolume, lookupErr := k.Engine.Lookup(ctx, img.Dest)
		if err := cmp.Or(commitErr, lookupErr); err != nil {
			return err
		}
		copies[managedlv.Device(img.Volume)] = copyVolume
	}
	if !reloc.hasGuest() {
		return nil
	}

	if err := k.updateTree(ctx, work, reloc.UUID, copies); err != nil {
		return err
	}

	// One failure does not keep the other layers from being retired.
	var firstErr error
	for _, img := range images {
		if !img.isSnapshotLayer() {
			continue
		}
		err := k.retireLayer(ctx, work, reloc.UUID, img)
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

// commitImage commits an incomplete copy, which gets the tags and properties of its original. It leaves any other alone.
func (k mover) commitImage(ctx context.Context, work activation.Owner, uuid string, img image) error {
	output := dest.Volume{Deps: k.Deps, Work: work, Name: img.Dest, KeepSize: true, Guest: uuid}
	state, _, err := output.State(ctx)
	if err != nil || state != dest.Incomplete {
		return err
	}

	src, err := k.Engine.Lookup(ctx, img.Volume)
	if err != nil {
		return err
	}
	output.Properties, err = k.Engine.Properties(ctx, src)
	if err != nil {
		return err
	}
	identity, err := k.Identities().DiskOf(ctx, src)
	if err != nil {
		return err
	}

	inherited := withoutTags(src.Tags, model.TagCommand, model.TagCopyOf, model.TagBacking, model.TagPivot)
	output.Tags = model.WithDisk(inherited, identity)
	_, err = output.Commit(ctx)
	return err
}

// updateTree replaces images in a guest's snapshots, if it has any. copies has the new volumes by the paths of the old ones.
func (k mover) updateTree(ctx context.Context, work activation.Owner, uuid string, copies map[string]model.Volume) error {
	writer, err := k.Records().Open(ctx, work, uuid, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	if writer.Sections[record.Snapshots.Name] == nil {
		return nil
	}

	return record.Snapshots.Update(ctx, writer, func(tree *chain.Tree) error {
		if err := managedlv.ForgetRemovedLayers(ctx, k.Engine, tree); err != nil { // they would keep the originals below them in the tree
			return err
		}
		tree.Relocate(copies)
		return nil
	})
}

// retireLayer supersedes the original of a snapshot layer. If another guest may be based on it, it only ceases to be a
// layer of this one.
func (k mover) retireLayer(ctx context.Context, work activation.Owner, uuid string, img image) error {
	layerTag := model.TagLayer + uuid
	src, err := k.observeSource(ctx, work.Key, moveDisk{Volume: img.Volume, SourceID: img.ID})
	if err != nil {
		return err
	}
	if !src.HasTag(layerTag) {
		return nil // it is gone, or an earlier attempt has retired it
	}

	content := k.Engine.Describe(ctx, src.Volume, "")
	usedByOtherGuest := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return use.UUID != uuid })
	if content.Incomplete != nil || usedByOtherGuest {
		return k.Engine.Retag(ctx, work, src.Volume, nil, []string{layerTag})
	}
	return k.retire(ctx, work, src.Volume)
}

// retire tags an original so that no guest can start from it, and that it can be deleted.
func (k mover) retire(ctx context.Context, work activation.Owner, volume model.Volume) error {
	add := []string{model.TagSuperseded}
	remove := model.FrozenTags()
	if uuid, isLayer := volume.HasTagOf(model.TagLayer); isLayer {
		add = append(add, model.TagLeftover+uuid)
		remove = append(remove, model.TagLayer+uuid)
	}
	return k.Engine.Retag(ctx, work, volume, add, remove)
}

// redefineChain replaces the backing images that the definitions may declare. It tries all guests, and returns the first error.
func (k mover) redefineChain(ctx context.Context, key string, disk moveDisk) error {
	images := slices.Clone(disk.Chain)
	images[0].Path = pathOf(disk.Dest)

	// redefineAll has already warned of the hosts that do not answer.
	quiet := api.WithWarnings(ctx, func(api.Warning) {})
	var firstErr error
	for _, user := range disk.Users {
		err := k.Editor().Edit(quiet, key, definition.Guest{Name: user.Guest, UUID: user.UUID}, definition.Backing(user.Target, images))
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

// finishRest switches the images that no disk has taken along, and moves the record. failure is why the copies cannot be
// used, if they cannot.
func (k mover) finishRest(ctx context.Context, work activation.Owner, plan movePlan, failure string) ([]string, error) {
	reloc := plan.Relocation
	notes, err := k.switchRemainingImages(ctx, work, plan, failure)
	if err != nil {
		return nil, err
	}
	notes = append(notes, reloc.copiesNotes(plan.PrecedesPrune)...)
	if reloc.Record == "" {
		return notes, nil
	}

	// The removal of the original is the last step of a record's move.
	if _, err := k.Engine.Lookup(ctx, reloc.Record); inventory.IsGone(err) {
		return notes, nil
	}
	if len(k.Engine.HoldsBy(reloc.UUID)) > 0 {
		work.Guest = reloc.UUID // the guest holds volumes here, so the command acts on its behalf
	}
	if err := k.Registry.MoveRecord(ctx, work, reloc.UUID, reloc.RecordVG); err != nil {
		return nil, err
	}
	return append(notes, "the record is in "+reloc.RecordVG), nil
}

// switchRemainingImages switches the snapshot layers that no disk carries or, without a guest, all images.
func (k mover) switchRemainingImages(ctx context.Context, work activation.Owner, plan movePlan, failure string) ([]string, error) {
	reloc := plan.Relocation
	remaining := reloc.withAncestors(func(img image) bool {
		if !reloc.hasGuest() {
			return true
		}
		carried := slices.ContainsFunc(plan.Disks, func(disk moveDisk) bool { return disk.carries(img) })
		return img.isSnapshotLayer() && !carried
	})

	switch {
	case len(remaining) == 0:
		return nil, nil
	case failure != "":
		return nil, errors.New(failure)
	case !reloc.hasGuest():
		return k.replaceVolume(ctx, work, reloc)
	}
	return nil, k.adoptImages(ctx, work, reloc, remaining, map[string]model.Volume{})
}

// copiesNotes lists the copies of the images, and what has become of their originals.
func (r *relocation) copiesNotes(precedesPrune bool) []string {
	var notes []string
	for _, img := range r.Images {
		note := fmt.Sprintf("%s is a verified copy of %s", img.Dest, img.Volume)
		switch {
		case img.isSnapshotLayer() && precedesPrune:
		case img.isSnapshotLayer():
			note += ", which remains until you delete it"
		case r.hasGuest():
			note += guestdisk.KeptBase
		}
		notes = append(notes, note)
	}
	return notes
}
