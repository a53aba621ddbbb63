package withvolumes

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// The tags of a source volume tell every host how far its migration has come:
//
//	superseded, leaving=...   it is leaving: the guest may have run on the copy
//	superseded, pivot=KEY     it is retired: the copy is the guest's disk, but may still be marked as incomplete
//	superseded                the command has ended
//
// Nothing reports a switchover in time, so the first state begins before the migration does.

// leaving returns the content of the tag that marks the command's sources as leaving.
func (p Plan) leaving(cmd command.Command) model.Leaving {
	return model.Leaving{Command: cmd.Key, From: p.From, To: p.To}
}

// source returns the volume of a managed image, without its size or tags.
func (img image) source() model.Volume {
	return managedlv.OfHold(model.Hold{Volume: img.ID, Name: img.Layer.Volume})
}

// markLeaving keeps all hosts from starting the guest from the guarded sources.
func (k Mover) markLeaving(ctx context.Context, cmd command.Command, plan Plan) error {
	work := activation.Owner{Key: cmd.Key}
	var guarded []model.Volume
	for _, img := range plan.Images {
		if !img.Guarded {
			continue
		}
		guarded = append(guarded, img.source())
		if len(img.Layer.Tags()) > 0 {
			k.Sources().RecordFormat(ctx, work, img.Layer.Volume)
		}
	}

	add := []string{model.TagSuperseded, plan.leaving(cmd).Tag()}
	return k.Engine.RetagAll(ctx, work, guarded, add, nil)
}

// keepSources makes leaving volumes the guest's disks again.
func keepSources(ctx context.Context, d deps.Deps, leaving model.Leaving, sources []model.Volume) error {
	remove := []string{model.TagSuperseded, leaving.Tag()}
	return d.Engine.RetagAll(ctx, activation.Owner{Key: leaving.Command}, sources, nil, remove)
}

// retireSource decides for the copy of a volume. The source becomes a leftover of the guest with the UUID.
func retireSource(ctx context.Context, d deps.Deps, leaving model.Leaving, uuid string, source model.Volume) error {
	add := []string{model.TagSuperseded, model.TagLeftover + uuid, model.TagPivot + leaving.Command}
	remove := []string{leaving.Tag()}
	return d.Engine.Retag(ctx, activation.Owner{Key: leaving.Command}, source, add, remove)
}

// sourceTags sorts the source volumes by their tags.
type sourceTags struct {
	leaving []model.Volume
	retired []model.Volume
	// usable are guarded, but not superseded. After the launch, this means that a recovery or an administrator has chosen them.
	usable []model.Volume
}

// readSources reads the tags of the volumes that are the sources of the guest's disks.
func (k Mover) readSources(ctx context.Context, cmd command.Command, plan Plan) (sourceTags, error) {
	var sources sourceTags
	for _, img := range plan.disks() {
		if !img.managed() {
			continue
		}
		volume, err := k.Engine.Lookup(ctx, img.Layer.Volume)
		if err != nil && !inventory.IsGone(err) {
			return sources, err
		}
		if volume.ID != img.ID { // deleted, or replaced by another volume
			continue
		}

		switch {
		case volume.HasTag(plan.leaving(cmd).Tag()):
			sources.leaving = append(sources.leaving, volume)
		case volume.HasTag(model.TagPivot + cmd.Key):
			sources.retired = append(sources.retired, volume)
		case img.Guarded && !volume.HasTag(model.TagSuperseded):
			sources.usable = append(sources.usable, volume)
		}
	}
	return sources, nil
}

// unmarkLeaving undoes markLeaving.
func (k Mover) unmarkLeaving(ctx context.Context, cmd command.Command, plan Plan) error {
	sources, err := k.readSources(ctx, cmd, plan)
	if err != nil {
		return err
	}
	return keepSources(ctx, k.Deps, plan.leaving(cmd), sources.leaving)
}

// unmarkRetired removes the command's key from the sources once their copies are complete.
func (k Mover) unmarkRetired(ctx context.Context, cmd command.Command, plan Plan) error {
	sources, err := k.readSources(ctx, cmd, plan)
	if err != nil {
		return err
	}
	remove := []string{model.TagPivot + cmd.Key}
	return k.Engine.RetagAll(ctx, activation.Owner{Key: cmd.Key}, sources.retired, nil, remove)
}
