package move

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/rpc"
)

// replaceVolume switches to the copy of a volume that is no guest's own disk, such as a template or a medium.
func (k mover) replaceVolume(ctx context.Context, work activation.Work, reloc *relocation) (note string, _ error) {
	img, copies := reloc.Images[len(reloc.Images)-1], map[string]model.Volume{}
	src, err := k.Engine.Lookup(ctx, img.Volume)
	if err != nil {
		return "", err
	}
	content, err := k.describeReplaceable(ctx, src)
	if err == nil {
		err = k.adoptImages(ctx, work, reloc, reloc.Images, copies)
	}
	if err == nil {
		err = k.retire(ctx, work, src)
	}
	if err != nil || len(content.Uses) == 0 || copies[deps.Device(img.Volume)].HasTag(model.TagSuperseded) {
		return "", err
	}
	var defined redefinition
	if len(reloc.Backing) > 0 { // first, because a repetition finds the guests by the source
		if _, err = k.Redeclare(ctx, src, reloc.Backing); err != nil {
			return "", err
		}
	}
	if err := k.redefineAll(ctx, work.Key, moveDisk{Volume: img.Volume, SourceID: img.ID, Dest: img.Dest, Format: img.Format, ToFormat: img.Format}, &defined); err != nil {
		return "", err
	}
	for _, use := range content.Uses {
		if use.Host != k.Host {
			continue
		}
		if err := k.followVolume(ctx, activation.Work{Key: work.Key, Guest: use.UUID}, use, img, copies[deps.Device(img.Volume)]); err != nil {
			api.Warn(ctx, api.WarnNotUpdated, k.Host, "guest %s still refers to %s: %v", use.Guest, img.Volume, err)
		}
	}
	return defined.notes, ctx.Err()
}

// followVolume updates a guest's snapshots, or the medium in its drive. QEMU cannot exchange any other read-only disk.
func (k mover) followVolume(ctx context.Context, work activation.Work, use api.VolumeUse, img image, to model.Volume) error {
	if !use.Running {
		return k.updateTree(ctx, work, use.UUID, map[string]model.Volume{deps.Device(img.Volume): to})
	}
	drive, err := k.Virt.Drive(ctx, use.UUID, use.Target, rpc.InGuest)
	if err == nil {
		err = k.Engine.ReleaseHolds(ctx, work.Key) // the guest cannot share them
	}
	if err == nil {
		_, err = k.Engine.Acquire(ctx, work, img.Dest, model.RoleReadOnly)
	}
	if err == nil {
		err = k.Virt.UpdateDrive(ctx, use.UUID, strings.Replace(drive, deps.Device(img.Volume), deps.Device(img.Dest), 1), rpc.InGuest)
	}
	if err != nil {
		return err
	}
	return k.Engine.Settle(ctx, use.UUID)
}
