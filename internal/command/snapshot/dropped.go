package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// dropped returns the volumes that the guest loses by a revert to a definition, although they are in no snapshot.
func (k base) dropped(ctx context.Context, guest *subject, next *domain.Domain) map[string]chain.Layer {
	layers := map[string]chain.Layer{}
	for target, volume := range k.GuestDisks().DroppedVolumes(ctx, guest.dom, next) {
		if _, known := guest.Layers[managedlv.Device(volume.Name())]; !known {
			layers[target] = chain.Layer{Volume: volume.Name(), ID: volume.ID}
		}
	}
	return layers
}

// attributeDropped tags the volumes that the pending revert drops, so that guest.delete accounts for them. It returns notes
// for the result.
func (k base) attributeDropped(ctx context.Context, guest *subject) ([]string, error) {
	var notes []string
	for _, target := range slices.Sorted(maps.Keys(guest.Pending.Dropped)) {
		note, err := k.tagDropped(ctx, guest, target)
		if kind.IsTransient(ctx, err) {
			return nil, err
		}
		if err != nil { // the revert is past its commit point
			api.Warn(ctx, api.WarnOther, "", "cannot tag the former disk %s, so 'virtlvm guest delete' will not list it: %v", target, err)
		}
		if note != "" {
			notes = append(notes, note)
		}
	}
	return notes, nil
}

// tagDropped tags the volume that the revert drops from a target. If the tagging itself fails, the note says only that the
// volume is kept.
func (k base) tagDropped(ctx context.Context, guest *subject, target string) (note string, err error) {
	volume, found, err := k.volumeOf(ctx, guest.Pending.Dropped[target])
	if err != nil || !found {
		return "", err
	}
	replaced, err := k.replacedByRevert(ctx, guest, target, volume)
	if err != nil {
		return "", err
	}

	fate := " as an unattached volume"
	tags := guest.unattachedTags()
	if replaced && k.holdPrivate(ctx, guest, volume) {
		fate = ", marked as superseded"
		tags = guest.leftoverTags()
	}
	note = fmt.Sprintf("%s, which was %s, is kept", volume.Name(), target)
	if err := k.Engine.Retag(ctx, guest.work, volume, tags, nil); err != nil {
		return note, err
	}
	return note + fate, nil
}

// replacedByRevert reports whether a dropped volume is a restored copy of a disk that the revert takes back to its snapshot.
func (k base) replacedByRevert(ctx context.Context, guest *subject, target string, volume model.Volume) (bool, error) {
	if !slices.ContainsFunc(volume.Tags, model.IsDiskTag) { // a release before 0.4.0 may have restored it
		return volume.RestoredAs(target), nil
	}

	dropped := model.Disks{}.Of(volume)
	for _, overlay := range guest.Pending.Overlays {
		reverted, err := k.diskOf(ctx, overlay)
		if err != nil {
			return false, err
		}
		if reverted.ID == dropped.ID {
			return true, nil
		}
	}
	return false, nil
}

// holdPrivate acquires a volume, unless anything but the guest may depend on it. It reports whether the command holds it.
func (k base) holdPrivate(ctx context.Context, guest *subject, volume model.Volume) bool {
	content := k.Engine.Describe(ctx, volume, "")
	usedByOthers := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return use.UUID != guest.UUID })
	mayBeBacking := len(content.Overlays) > 0 || volume.Frozen() || volume.HasTag(model.TagShared)
	if usedByOthers || mayBeBacking {
		return false
	}

	if k.Locking().Holds(guest.work, volume) {
		return true
	}
	_, err := k.Engine.Acquire(ctx, guest.work, volume.Name(), model.RoleWritable)
	return err == nil
}
