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
func (k mover) finishRelocation(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	w, r := p.work(c.Key), p.Relocation
	if c.Rebooted && r.UUID == "" { // hand over the definitions that were changed here, before the next move changes them elsewhere
		k.Registry.Rescan(ctx)
		for _, e := range k.Registry.Entries() {
			tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, e.UUID)) // the registry reports and repeats a failure
		}
	}
	failure, err := k.linkCopies(ctx, c, p, s)
	if err != nil {
		return command.Verdict{}, err
	}
	v := command.Verdict{Outcome: command.Done}
	if len(p.Disks) > 0 {
		c.Aborted, c.Cancelled = c.Cancelled == "", cmp.Or(c.Cancelled, failure) // this aborts the disks, unless they have begun to switch
		if v, err = k.finishDisks(ctx, c, p, s); err != nil || v.Outcome == command.NotYet {
			return v, err
		}
	}
	if v.Outcome == command.Done {
		note, err := k.finishRest(ctx, w, p, failure)
		if deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			v.Outcome, note = command.NotDone, "; the move is incomplete: "+err.Error()
		}
		v.Reason = strings.TrimPrefix(v.Reason+note, "; ")
	}
	for _, im := range slices.Backward(r.Images) {
		out := dest.NewVolume(k.Deps, w, im.Dest)
		state, _, err := out.State(ctx)
		var note string
		if state == dest.Incomplete {
			note, err = out.Discard(ctx)
		}
		if v.Reason += note; err != nil {
			return command.Verdict{}, err
		}
	}
	return k.Conclude(ctx, c.Key, v)
}

// linkCopies gives the verified copies their new backing images, or returns why they cannot be used.
func (k mover) linkCopies(ctx context.Context, c command.Command, p movePlan, s command.Status) (failure string, _ error) {
	if p.hasJob() {
		if r, err := deps.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() {
			return deps.FailureReason(k.Jobs, c, r, s.Began), err
		}
	}
	w, copies := p.work(c.Key), slices.Clone(p.Relocation.Images)
	for _, d := range p.Disks {
		if d.Chain != nil && !p.running() {
			copies = append(copies, image{Volume: d.Volume, ID: d.SourceID, Dest: d.Dest, Backing: d.Chain[1].Path})
		}
	}
	for _, im := range copies {
		state, v, err := dest.NewVolume(k.Deps, w, im.Dest).State(ctx)
		switch {
		case err != nil:
			return "", err
		case !k.Holds(w, model.Volume{ID: im.ID}), !im.Copied && !k.Holds(w, v):
			return "the command has lost its lock on " + im.Volume + " or its copy; repeat it", nil
		case state == dest.Incomplete && im.Backing != "":
			if err := storage.RewriteBacking(ctx, k.Resolver.Root+deps.Device(im.Dest), im.Backing); err != nil {
				return fmt.Sprintf("cannot set the backing image of %s: %v", im.Dest, err), ctx.Err()
			}
		}
	}
	return "", nil
}

// carries reports whether an image switches together with a disk.
func (d moveDisk) carries(im image) bool { return d.needs(im) || d.Root != "" && im.Root == d.Root }

// adoptCopies completes the images of a disk that has switched to top, and updates the snapshots.
func (k mover) adoptCopies(ctx context.Context, w activation.Work, p movePlan, d moveDisk, top model.Volume) error {
	r, layer := p.Relocation, []string{model.TagLayer + p.Relocation.UUID}
	if d.Root != "" {
		if err := k.Engine.Retag(ctx, w, top, layer, nil); err != nil {
			return err
		}
	}
	if err := k.adopt(ctx, w, r, r.family(d.carries), map[string]model.Volume{pathOf(d.Volume): top}); err != nil {
		return err
	}
	return k.retagSource(ctx, w, d, nil, layer)
}

// adopt commits the copies of images, and puts them and the given ones into the guest's snapshots.
func (k mover) adopt(ctx context.Context, w activation.Work, r *relocation, images []image, copies map[string]model.Volume) (err error) {
	for _, im := range images {
		if copies[deps.Device(im.Volume)], err = k.commitImage(ctx, w, r.UUID, im); err != nil {
			return err
		}
	}
	if r.UUID == "" {
		return nil
	}
	if err := k.updateTree(ctx, w, r.UUID, copies); err != nil {
		return err
	}
	for _, im := range images {
		if im.Root != "" {
			retired := k.retireLayer(ctx, w, r.UUID, im)
			err = cmp.Or(err, retired)
		}
	}
	return err
}

// commitImage gives a copy the tags and properties of its original.
func (k mover) commitImage(ctx context.Context, w activation.Work, guest string, im image) (model.Volume, error) {
	out := dest.Volume{Deps: k.Deps, Work: w, Name: im.Dest, KeepSize: true, Guest: guest}
	if state, _, err := out.State(ctx); err != nil || state != dest.Incomplete {
		v, unread := k.Engine.Lookup(ctx, im.Dest)
		return v, cmp.Or(err, unread)
	}
	src, err := k.Engine.Lookup(ctx, im.Volume)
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
	v, unread := k.Engine.Lookup(ctx, im.Dest)
	return v, cmp.Or(err, unread)
}

func (k mover) updateTree(ctx context.Context, w activation.Work, uuid string, copies map[string]model.Volume) error {
	wr, err := k.Records().Open(ctx, w, uuid, "", "")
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
func (k mover) retireLayer(ctx context.Context, w activation.Work, uuid string, im image) error {
	src, err := k.source(ctx, w.Key, moveDisk{Volume: im.Volume, SourceID: im.ID})
	if err != nil || !src.HasTag(model.TagLayer+uuid) {
		return err
	}
	content := k.Engine.Describe(ctx, src.Volume, "")
	if content.Incomplete != nil || slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return u.UUID != uuid }) {
		return k.Engine.Retag(ctx, w, src.Volume, nil, []string{model.TagLayer + uuid})
	}
	return k.retire(ctx, w, src.Volume)
}

// retire leaves an original that no guest can start from, and that can be deleted.
func (k mover) retire(ctx context.Context, w activation.Work, v model.Volume) error {
	add, del := []string{model.TagSuperseded}, model.FrozenTags()
	if uuid, tagged := v.HasTagOf(model.TagLayer); tagged {
		add, del = append(add, model.TagLeftover+uuid), append(del, model.TagLayer+uuid)
	}
	return k.Engine.Retag(ctx, w, v, add, del)
}

// redefineChain replaces the backing images that the definitions may declare.
func (k mover) redefineChain(ctx context.Context, d moveDisk) (failed error) {
	images := slices.Clone(d.Chain)
	images[0].Path = pathOf(d.Dest)
	for _, u := range d.Users { // redefineAll has reported the hosts that do not answer
		err := k.Updater().Apply(api.WithWarnings(ctx, func(api.Warning) {}), definition.Change{Guest: u.Guest, UUID: u.UUID, Disks: map[string][]api.Image{u.Target: images}, SameTop: true})
		failed = cmp.Or(failed, err)
	}
	return failed
}

// finishRest switches the images that no disk has taken along, and moves the record.
func (k mover) finishRest(ctx context.Context, w activation.Work, p movePlan, failure string) (note string, err error) {
	r := p.Relocation
	rest := r.family(func(im image) bool {
		return r.UUID == "" || im.Root != "" && !slices.ContainsFunc(p.Disks, func(d moveDisk) bool { return d.carries(im) })
	})
	switch {
	case len(rest) == 0:
	case failure != "":
		return "", errors.New(failure)
	case r.UUID == "":
		note, err = k.replaceVolume(ctx, w, r)
	default:
		err = k.adopt(ctx, w, r, rest, map[string]model.Volume{})
	}
	for _, im := range r.Images {
		note += fmt.Sprintf("; %s is a verified copy of %s", im.Dest, im.Volume)
		if im.Root == "" && r.UUID != "" {
			note += deps.KeptBase
		} else if im.Root != "" {
			note += ", which remains until you delete it"
		}
	}
	if err != nil || r.Record == "" {
		return note, err
	}
	if _, err := k.Engine.Lookup(ctx, r.Record); deps.IsNotFound(err) { // its removal is the last step
		return note, nil
	}
	if len(k.Engine.HoldsBy(r.UUID)) > 0 {
		w.Guest = r.UUID
	}
	return note + "; the record is in " + r.RecordVG, k.Registry.MoveRecord(ctx, w, r.UUID, r.RecordVG)
}
