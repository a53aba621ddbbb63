package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// dropped returns the volumes that the guest loses by a revert to a definition, although they are in no snapshot.
func (k base) dropped(ctx context.Context, s *subject, next *domain.Domain) map[string]chain.Layer {
	layers := map[string]chain.Layer{}
	for target, v := range deps.DroppedVolumes(ctx, k.Deps, s.dom, next) {
		if _, known := s.Layers[deps.Device(v.Name())]; !known {
			layers[target] = chain.Layer{Volume: v.Name(), ID: v.ID}
		}
	}
	return layers
}

// attributeDropped tags the volumes that the pending revert drops, so that guest.delete accounts for them.
func (k base) attributeDropped(ctx context.Context, s *subject) (note string, _ error) {
	for _, target := range slices.Sorted(maps.Keys(s.Pending.Dropped)) {
		v, found, err := k.volumeOf(ctx, s.Pending.Dropped[target])
		var replaced bool
		if found {
			replaced, err = k.replacedByRevert(ctx, s, target, v)
		}
		if found && err == nil {
			what, tags := "is kept as an unattached volume", []string{model.TagGuest + s.UUID}
			if replaced && k.holdPrivate(ctx, s, v) {
				what, tags = "is kept, tagged "+model.TagSuperseded, []string{model.TagSuperseded, model.TagLeftover + s.UUID}
			}
			note += fmt.Sprintf("; %s, which was %s, %s", v.Name(), target, what)
			err = k.Engine.Retag(ctx, s.work, v, tags, nil)
		}
		if deps.Retryable(ctx, err) {
			return "", err
		} else if err != nil { // the revert is past its commit point
			api.Warn(ctx, api.WarnOther, "", "cannot tag the former disk %s, so 'virtlvm guest delete' will not list it: %v", target, err)
		}
	}
	return note, nil
}

// replacedByRevert reports whether a dropped volume is a restored copy of a disk that the revert takes back to its snapshot.
func (k base) replacedByRevert(ctx context.Context, s *subject, target string, v model.Volume) (bool, error) {
	if !slices.ContainsFunc(v.Tags, model.IsDiskTag) { // a release before 0.4.0 may have restored it
		return v.RestoredAs(target), nil
	}
	dropped := model.Disks{}.Of(v)
	for _, l := range s.Pending.Overlays {
		reverted, err := k.diskOf(ctx, l)
		if err != nil {
			return false, err
		}
		if reverted.ID == dropped.ID {
			return true, nil
		}
	}
	return false, nil
}

// holdPrivate acquires a volume, unless anything but the guest may depend on it.
func (k base) holdPrivate(ctx context.Context, s *subject, v model.Volume) bool {
	content := k.Engine.Describe(ctx, v, "")
	foreign := slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return u.UUID != s.UUID })
	if foreign || len(content.Overlays) > 0 || v.Frozen() || v.HasTag(model.TagShared) {
		return false
	}
	if k.Holds(s.work, v) {
		return true
	}
	_, err := k.Engine.Acquire(ctx, s.work, v.Name(), model.RoleWritable)
	return err == nil
}
