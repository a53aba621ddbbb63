package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// collect disposes of the garbage and saves the tree. A volume that cannot be removed stays listed for the next command.
func (k base) collect(ctx context.Context, s *subject) (released string, remaining []string, err error) {
	var kept []chain.Layer
	for _, l := range s.Garbage {
		note, err := k.dispose(ctx, s, l)
		if released += note; deps.Retryable(ctx, err) {
			return "", nil, err
		} else if err != nil {
			kept = append(kept, l)
			remaining = append(remaining, fmt.Sprintf("the unused layer %s remains: %v; "+
				"once that is resolved, remove it with 'virtlvm snapshot repair %s'", l.Volume, err, s.Guest))
		}
	}
	s.Garbage = kept
	return released, remaining, k.save(ctx, s)
}

// tidyUp is collect for the end of a command.
func (k base) tidyUp(ctx context.Context, s *subject) (note string, err error) {
	released, remaining, err := k.collect(ctx, s)
	api.WarnAll(ctx, api.WarnLeftover, remaining)
	return released, err
}

// dispose removes an overlay that a snapshot command has created, and returns any other volume to the administrator.
func (k base) dispose(ctx context.Context, s *subject, l chain.Layer) (note string, err error) {
	v, found, err := k.volumeOf(ctx, l)
	if !found {
		return "", err
	}
	if err := k.checkUnreferenced(ctx, s, l, v); err != nil {
		return "", err
	}
	_, byCommand := v.HasTagOf(model.TagCommand)
	switch {
	case !v.Retired():
		return fmt.Sprintf("; %s is kept, because it may have been written since its snapshot", l.Volume),
			k.Engine.Retag(ctx, s.work, v, []string{model.TagGuest + s.UUID}, s.layerTags())
	case l.Parent == "" || s.Layers[l.Parent].Foreign:
		return k.releaseDisk(ctx, s, l, v)
	case !byCommand || !l.Generated():
		// Its backing image changes or disappears, so it is no longer a valid image.
		return fmt.Sprintf("; %s was not created by virtlvm, so it is kept although it is no longer needed", l.Volume),
			k.Engine.Retag(ctx, s.work, v, []string{model.TagSuperseded, model.TagLeftover + s.UUID}, append(deps.ContentTags(v), s.layerTags()...))
	}
	if _, owned := v.OwningGuest(); !owned { // see reclaim
		if err := k.Engine.Retag(ctx, s.work, v, []string{model.TagLayer + s.UUID}, nil); err != nil {
			return "", err
		}
	}
	return "", k.dropLayer(ctx, s.work, v)
}

func (s *subject) layerTags() []string {
	return append(model.FrozenTags(), model.TagLayer+s.UUID, model.TagModified)
}

// releaseDisk makes the lowest layer of a disk an ordinary volume. It is outdated if one of its overlays outlives it, as
// after 'virsh blockpull'.
func (k base) releaseDisk(ctx context.Context, s *subject, l chain.Layer, v model.Volume) (note string, err error) {
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return "", err
	}
	note, add := fmt.Sprintf("; %s is kept as an unattached volume", l.Volume), []string{model.TagGuest + s.UUID}
	disks := model.DisksOf(all)
	isNewer := func(o model.Volume) bool {
		if o.ID == v.ID || s.isGarbage(o.Name()) {
			return false
		}
		if !slices.ContainsFunc(o.Tags, model.IsDiskTag) { // an overlay of a release before 0.4.0
			return l.Generates(o.Name())
		}
		return disks.Of(o).ID == disks.Of(v).ID && !o.HasTag(model.TagSuperseded)
	}
	if i := slices.IndexFunc(all, isNewer); i >= 0 {
		note, add = fmt.Sprintf("; %s is kept, but its newer data is in %s", l.Volume, all[i].Name()), []string{model.TagSuperseded, model.TagLeftover + s.UUID}
	} else if v.HasTag(model.TagModified) && v.Frozen() { // it was the guest's disk again, until virsh added an overlay
		note, add = fmt.Sprintf("; %s is kept, but is outdated", l.Volume), []string{model.TagSuperseded, model.TagLeftover + s.UUID}
	}
	return note, k.Engine.Retag(ctx, s.work, v, add, s.layerTags())
}

func (s *subject) isGarbage(volume string) bool {
	return slices.ContainsFunc(s.Garbage, func(g chain.Layer) bool { return g.Volume == volume })
}

// checkUnreferenced verifies that no definition on a live host names a layer. The guest's own definitions may have missed
// a change that virsh made, so it updates them first if necessary.
func (k base) checkUnreferenced(ctx context.Context, s *subject, l chain.Layer, v model.Volume) error {
	content := k.Engine.Describe(ctx, v, l.Format)
	if content.Unreferenced() != nil && content.Incomplete == nil {
		if err := k.redefineAll(ctx, s); err != nil {
			return err
		}
		content = k.Engine.Describe(ctx, v, l.Format)
	}
	if err := content.Unreferenced(); err != nil {
		return deps.InUse("%v", err) // an unreachable host must not delay the command
	}
	return nil
}
