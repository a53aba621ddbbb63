package withvolumes

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// The tags of a source volume tell every host how far its migration has come:
//
//	superseded, leaving=...   the guest may have run on the copy
//	superseded, pivot=KEY     the copy is the guest's disk, but may still be marked as incomplete
//	superseded                the command has ended
//
// Nothing reports a switchover in time, so the first state begins before the migration does.

func (p Plan) leaving(c command.Command) model.Leaving {
	return model.Leaving{Command: c.Key, From: p.From, To: p.To}
}

func (im image) source() model.Volume {
	return deps.VolumeOf(model.Hold{Volume: im.ID, Name: im.Layer.Volume})
}

// markLeaving keeps all hosts from starting the guest from the guarded sources.
func (k Mover) markLeaving(ctx context.Context, c command.Command, p Plan) error {
	var guarded []model.Volume
	for _, im := range p.Images {
		if !im.Guarded {
			continue
		}
		guarded = append(guarded, im.source())
		if len(im.Layer.Tags()) > 0 {
			deps.RecordFormat(ctx, k.Deps, activation.Work{Key: c.Key}, im.Layer.Volume)
		}
	}
	return k.Engine.RetagAll(ctx, activation.Work{Key: c.Key}, guarded, []string{model.TagSuperseded, p.leaving(c).Tag()}, nil)
}

// keepSources makes volumes the guest's disks again.
func keepSources(ctx context.Context, d deps.Deps, l model.Leaving, sources []model.Volume) error {
	return d.Engine.RetagAll(ctx, activation.Work{Key: l.Command}, sources, nil, []string{model.TagSuperseded, l.Tag()})
}

// retireSource decides for the copy of a volume.
func retireSource(ctx context.Context, d deps.Deps, l model.Leaving, uuid string, source model.Volume) error {
	add := []string{model.TagSuperseded, model.TagLeftover + uuid, model.TagPivot + l.Command}
	return d.Engine.Retag(ctx, activation.Work{Key: l.Command}, source, add, []string{l.Tag()})
}

// sourceTags sorts the source volumes by their tags.
type sourceTags struct {
	leaving, retired []model.Volume
	// usable are guarded, but not superseded. After the launch, this means that a recovery or an administrator has chosen them.
	usable []model.Volume
}

func (k Mover) readSources(ctx context.Context, c command.Command, p Plan) (sourceTags, error) {
	var tags sourceTags
	for _, im := range p.disks() {
		if !im.managed() {
			continue
		}
		v, err := k.Engine.Lookup(ctx, im.Layer.Volume)
		if err != nil && !deps.IsNotFound(err) {
			return tags, err
		}
		switch {
		case v.ID != im.ID:
		case v.HasTag(p.leaving(c).Tag()):
			tags.leaving = append(tags.leaving, v)
		case v.HasTag(model.TagPivot + c.Key):
			tags.retired = append(tags.retired, v)
		case im.Guarded && !v.HasTag(model.TagSuperseded):
			tags.usable = append(tags.usable, v)
		}
	}
	return tags, nil
}

// unmarkLeaving undoes markLeaving.
func (k Mover) unmarkLeaving(ctx context.Context, c command.Command, p Plan) error {
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return err
	}
	return keepSources(ctx, k.Deps, p.leaving(c), tags.leaving)
}

// unmarkRetired removes the command's key from the sources once their copies are complete.
func (k Mover) unmarkRetired(ctx context.Context, c command.Command, p Plan) error {
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return err
	}
	return k.Engine.RetagAll(ctx, activation.Work{Key: c.Key}, tags.retired, nil, []string{model.TagPivot + c.Key})
}
