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
func (k mover) replaceVolume(ctx context.Context, w activation.Work, r *relocation) (note string, _ error) {
	im, copies := r.Images[len(r.Images)-1], map[string]model.Volume{}
	src, err := k.Engine.Lookup(ctx, im.Volume)
	if err != nil {
		return "", err
	}
	content, err := k.replaceable(ctx, src)
	if err == nil {
		err = k.adopt(ctx, w, r, r.Images, copies)
	}
	if err == nil {
		err = k.retire(ctx, w, src)
	}
	if err != nil || len(content.Uses) == 0 || copies[deps.Device(im.Volume)].HasTag(model.TagSuperseded) {
		return "", err
	}
	var defined redefinition
	if len(r.Backing) > 0 { // first, because a repetition finds the guests by the source
		if _, err = k.Redeclare(ctx, src, r.Backing); err != nil {
			return "", err
		}
	}
	if err := k.redefineAll(ctx, w.Key, moveDisk{Volume: im.Volume, SourceID: im.ID, Dest: im.Dest, Format: im.Format, ToFormat: im.Format}, &defined); err != nil {
		return "", err
	}
	for _, u := range content.Uses {
		if u.Host != k.Host {
			continue
		}
		if err := k.followVolume(ctx, activation.Work{Key: w.Key, Guest: u.UUID}, u, im, copies[deps.Device(im.Volume)]); err != nil {
			api.Warn(ctx, api.WarnNotUpdated, k.Host, "guest %s still refers to %s: %v", u.Guest, im.Volume, err)
		}
	}
	return defined.notes, ctx.Err()
}

// followVolume updates a guest's snapshots, or the medium in its drive. QEMU cannot exchange any other read-only disk.
func (k mover) followVolume(ctx context.Context, w activation.Work, u api.VolumeUse, im image, to model.Volume) error {
	if !u.Running {
		return k.updateTree(ctx, w, u.UUID, map[string]model.Volume{deps.Device(im.Volume): to})
	}
	drive, err := k.Virt.Drive(ctx, u.UUID, u.Target, rpc.InGuest)
	if err == nil {
		err = k.Engine.ReleaseHolds(ctx, w.Key) // the guest cannot share them
	}
	if err == nil {
		_, err = k.Engine.Acquire(ctx, w, im.Dest, model.RoleReadOnly)
	}
	if err == nil {
		err = k.Virt.UpdateDrive(ctx, u.UUID, strings.Replace(drive, deps.Device(im.Volume), deps.Device(im.Dest), 1), rpc.InGuest)
	}
	if err != nil {
		return err
	}
	return k.Engine.Settle(ctx, u.UUID)
}
