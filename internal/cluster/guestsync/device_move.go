package guestsync

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/inventory"
)

// firstListingTimeout bounds how long faulty storage delays the start of a guest on an unmanaged block device.
const firstListingTimeout = 5 * time.Second

func isWritableDevice(image inventory.Image) bool {
	return !image.Managed && image.Role == model.RoleWritable && strings.HasPrefix(image.Source.Path, "/dev/")
}

// checkNotLeavingDevice refuses a guest while a move switches its disk from a block device to a volume. The definition on this
// host may still have the device, so the start would not meet that volume. The move makes every live host list it, and a
// start therefore needs LVM only if the latest listing has a model.TagDevice for the guest, or a listing is missing.
func (r *Registry) checkNotLeavingDevice(ctx context.Context, uuid string, images []inventory.Image) error {
	if !r.complete.Load() && slices.ContainsFunc(images, isWritableDevice) { // as after a boot
		_, err := directio.Await(ctx, firstListingTimeout, r.engine.Catalog.ManagedVolumes)
		tolerate.Log(ctx, "look for moves from block devices", err) // a guest outside the managed VGs must start without them
	}

	withdrawn, superseded := model.DeviceTags(uuid)
	for _, listed := range slices.Concat(r.engine.Catalog.CachedTagged(withdrawn), r.engine.Catalog.CachedTagged(superseded)) {
		volume, err := r.engine.Catalog.Lookup(ctx, listed.Name())
		if api.KindOf(err) == api.KindNotFound {
			continue
		}
		if err != nil {
			return undetermined("cannot determine whether its disk has moved from a block device to %s: %v", listed.Name(), err)
		}

		tags := slices.DeleteFunc([]string{withdrawn, superseded}, func(tag string) bool { return !volume.HasTag(tag) })
		if len(tags) == 0 {
			continue
		}
		var deletions api.Options
		for _, tag := range tags {
			deletions = append(deletions, "--deltag", tag)
		}
		r.scheduleRecovery(uuid)
		key, _ := volume.HasTagOf(model.TagCommand)
		return api.Errorf(api.KindHeld, "command %s is switching its disk from a block device to %s, or was interrupted; "+
			"%s completes or undoes that; to give up whatever the guest has written to that volume, run %s",
			key, volume.Name(), api.Advise("virtlvm guest start %s", uuid),
			api.Advise("lvchange %s %s", deletions, volume.Name()))
	}
	return nil
}
