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
func (k mover) destFileState(ctx context.Context, key string, d moveDisk) (destState, error) {
	exists, unreachable := k.Files.Committed(ctx, d.Target, key)
	marked := k.Files.MarkedUsed(d.Target, key)
	if !exists && unreachable == nil {
		return destState{incomplete: marked, pivot: marked}, nil
	}
	src, err := k.source(ctx, key, d)
	if err != nil {
		return destState{}, err
	}
	used, err := k.usesDest(d)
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
func (k mover) usesDest(d moveDisk) (bool, error) {
	u := d.Users[0]
	at, err := k.observe(movePlan{Guest: u.Guest, UUID: u.UUID}, d, model.VolumeID{})
	if err == nil && at.disk == noGuest {
		at.disk, _, err = k.definedAt(d, u, model.VolumeID{})
	}
	return at.disk == onDest, err
}

// createMirrorFile creates the target of a block copy. The guest will keep its path, so it gets its final name at once.
func (k mover) createMirrorFile(ctx context.Context, key string, d moveDisk, src storage.Volume) error {
	if exists, err := k.Files.Committed(ctx, d.Target, key); exists || err != nil {
		return err
	}
	if err := k.CreateFileTarget(ctx, src, d.Target, key, d.ToFormat, true); err != nil {
		return err
	}
	return k.Files.Commit(ctx, d.Target, key)
}

// secureFiles does for files what the command's locks do for volumes during an offline move.
func (k mover) secureFiles(ctx context.Context, key string, d moveDisk) error {
	if d.toFile() {
		if err := k.Files.Commit(ctx, d.Target, key); err != nil {
			return err
		}
	}
	if !d.fromFile() {
		return nil
	}
	uses, unread := k.fileUses(ctx, d.File, false)
	tolerate.Log(ctx, "check all hosts for users of a file", unread) // withdraw detects a guest on an unreachable host
	for _, u := range uses {
		if u.Running || u.Saved || u.Part != api.PartDisk {
			return deps.InUse("%s came into use during the copy: it %s; repeat the command", d.Volume, storage.Describe(u))
		}
	}
	return k.sourceFile(key, d).withdraw(ctx)
}
