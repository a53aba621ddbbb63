package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
)

// destFileState derives for a file what the tags of a volume record. The file exists once it has its final name. It
// may be current once the source is superseded or the guest refers to it, and is complete when both are true.
func (k mover) destFileState(ctx context.Context, key string, disk moveDisk) (destState, error) {
	exists, accessErr := k.Files.Committed(ctx, disk.Target, key)
	markedUsed := k.Files.MarkedUsed(disk.Target, key)
	if !exists && accessErr == nil {
		return destState{incomplete: markedUsed, pivot: markedUsed}, nil
	}

	src, err := k.observeSource(ctx, key, disk)
	if err != nil {
		return destState{}, err
	}
	guestUsesIt, err := k.usesDest(disk)
	if err != nil {
		return destState{}, err
	}

	sourceIsOutdated := !src.usable()
	mayBeCurrent := sourceIsOutdated || guestUsesIt || markedUsed
	if accessErr != nil && !mayBeCurrent {
		return destState{}, ctx.Err() // the source is current, so the move can fail without the file server
	}
	complete := sourceIsOutdated && guestUsesIt
	return destState{exists: true, created: true, incomplete: !complete, pivot: mayBeCurrent}, accessErr
}

// usesDest reports whether the running guest, or else its definition, has the disk on the destination file.
func (k mover) usesDest(disk moveDisk) (bool, error) {
	user := disk.Users[0]
	status, err := k.observeLive(movePlan{Guest: user.Guest, UUID: user.UUID}, disk, model.VolumeID{})
	if err != nil {
		return false, err
	}
	if status.location != noGuest {
		return status.location == onDest, nil
	}

	defined, _, err := k.definedAt(disk, user, model.VolumeID{})
	return defined == onDest, err
}

// createMirrorFile creates the target of a mirror. The guest will keep its path, so it gets its final name at once.
func (k mover) createMirrorFile(ctx context.Context, key string, disk moveDisk, src storage.Volume) error {
	exists, err := k.Files.Committed(ctx, disk.Target, key)
	if err != nil || exists {
		return err
	}
	if err := k.Destinations().CreateFileTarget(ctx, src, disk.Target, key, disk.ToFormat, true); err != nil {
		return err
	}
	return k.Files.Commit(ctx, disk.Target, key)
}

// secureFiles does for files, together with withdrawFiles, what the command's locks do for volumes during an offline
// move. It gives a destination file its final name, and fails if a source file has come into use.
func (k mover) secureFiles(ctx context.Context, key string, disk moveDisk) error {
	if disk.toFile() {
		if err := k.Files.Commit(ctx, disk.Target, key); err != nil {
			return err
		}
	}
	if !disk.fromFile() {
		return nil
	}
	if disk.fromDevice() { // withdraw repeats this, but a move that fails here has changed no tag
		return k.checkDeviceUnused(ctx, disk, disk.deviceQuery())
	}

	uses, incomplete := k.fileUses(ctx, disk.File, false)
	tolerate.Log(ctx, "check all hosts for users of a file", incomplete) // withdraw detects a guest on an unreachable host
	return checkStillUnused(disk, uses)
}

// checkStillUnused fails if a guest has begun to use the source of an offline move.
func checkStillUnused(disk moveDisk, uses []api.VolumeUse) error {
	for _, use := range uses {
		if use.Running || use.Saved || use.Part != api.PartDisk {
			return refuse.InUse("%s came into use during the copy: it %s; repeat the command", disk.Volume, storage.Describe(use))
		}
	}
	return nil
}
