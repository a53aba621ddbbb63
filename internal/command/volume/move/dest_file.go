package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// destFileState derives for a file what the tags of a volume record. The file exists once it has its final name. It
// may be current once the source is superseded or the guest refers to it, and is complete when both are true.
func (k mover) destFileState(ctx context.Context, key string, disk moveDisk) (destState, error) {
	exists, unreachable := k.Files.Committed(ctx, disk.Target, key)
	marked := k.Files.MarkedUsed(disk.Target, key)
	if !exists && unreachable == nil {
		return destState{incomplete: marked, pivot: marked}, nil
	}
	src, err := k.observeSource(ctx, key, disk)
	if err != nil {
		return destState{}, err
	}
	used, err := k.usesDest(disk)
	outdated := src.superseded || !src.exists
	switch {
	case err != nil:
		return destState{}, err
	case unreachable != nil && !outdated && !used && !marked:
		return destState{}, ctx.Err() // the source is current, so the move can fail without the file server
	}
	return destState{exists: true, created: true, incomplete: !outdated || !used, pivot: outdated || used || marked}, unreachable
}

// usesDest reports whether the running guest, or else its definition, has the disk on the destination file.
func (k mover) usesDest(disk moveDisk) (bool, error) {
	user := disk.Users[0]
	at, err := k.observeLive(movePlan{Guest: user.Guest, UUID: user.UUID}, disk, model.VolumeID{})
	if err == nil && at.location == noGuest {
		at.location, _, err = k.definedAt(disk, user, model.VolumeID{})
	}
	return at.location == onDest, err
}

// createMirrorFile creates the target of a block copy. The guest will keep its path, so it gets its final name at once.
func (k mover) createMirrorFile(ctx context.Context, key string, disk moveDisk, src storage.Volume) error {
	if exists, err := k.Files.Committed(ctx, disk.Target, key); exists || err != nil {
		return err
	}
	if err := k.CreateFileTarget(ctx, src, disk.Target, key, disk.ToFormat, true); err != nil {
		return err
	}
	return k.Files.Commit(ctx, disk.Target, key)
}

// secureFiles does for files what the command's locks do for volumes during an offline move.
func (k mover) secureFiles(ctx context.Context, key string, disk moveDisk) error {
	if disk.toFile() {
		if err := k.Files.Commit(ctx, disk.Target, key); err != nil {
			return err
		}
	}
	if !disk.fromFile() {
		return nil
	}
	uses, unread := k.fileUses(ctx, disk.File, false)
	tolerate.Log(ctx, "check all hosts for users of a file", unread) // withdraw detects a guest on an unreachable host
	for _, use := range uses {
		if use.Running || use.Saved || use.Part != api.PartDisk {
			return deps.InUse("%s came into use during the copy: it %s; repeat the command", disk.Volume, storage.Describe(use))
		}
	}
	return k.sourceFile(key, disk).withdraw(ctx)
}
