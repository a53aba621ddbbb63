package volume

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// resize runs the remaining steps and describes the result.
func (k volumeResize) resize(ctx context.Context, c command.Command, p resizePlan, v model.Volume, began error) (string, error) {
	w := activation.Work{Key: c.Key}
	user, err := k.UserOf(v)
	if err != nil {
		return "", err
	}
	if user == nil {
		if p.Format == deps.FormatRaw && k.resized(ctx, p, v) {
			return k.summary(p, nil, v.Size), nil // done before a crash; another host may hold it now
		}
		if err := k.untouched(ctx, w, p, v, began); err != nil {
			if !deps.OutcomeUnknown(ctx, err) && k.resized(ctx, p, v) {
				return k.summary(p, nil, v.Size), nil
			}
			return "", err
		}
		v, err = deps.AcquirePlanned(ctx, k.Engine, w, p.Volume, p.ID, model.RoleWritable)
		if err == nil {
			err = deps.CheckCurrent(v)
		}
		if err != nil {
			return "", err
		}
	}
	content, err := k.resizable(ctx, v, p.Format) // checked again under the lock
	if err == nil && p.Room == 0 {
		_, err = k.planRoom(ctx, &p, content)
	}
	if err != nil {
		return "", err
	}
	return k.apply(ctx, c, p, content, user)
}

// untouched returns nil if only this command has held a volume that is to shrink. began is the error of Start.
func (k volumeResize) untouched(ctx context.Context, w activation.Work, p resizePlan, v model.Volume, began error) error {
	if !p.Shrink {
		return nil
	}
	alone, err := k.HeldExclusively(ctx, w, v)
	switch {
	case err != nil || alone:
		return err
	case began != nil:
		return errors.New(began.Error()) // drops the error kind, so that it is not retried
	}
	return deps.InUse("it may have been modified because the command lost its exclusive lock (this host restarted, or the lock was released manually); repeat the command to shrink it anyway")
}

// apply resizes a volume that the command or its running guest holds.
func (k volumeResize) apply(ctx context.Context, c command.Command, p resizePlan, v storage.Volume, user *deps.User) (string, error) {
	w, smaller := activation.Work{Key: c.Key}, p.Size < v.VirtualSize()
	if smaller && v.Size != p.Old && v.Size != p.Room {
		return "", deps.InUse("it was resized by another command")
	}
	if err := checkDirection(p, v, user); err != nil {
		return "", err
	}
	if smaller && p.Format == deps.FormatRaw { // a smaller qcow2 image may still have clusters at the end of its volume
		return k.summary(p, nil, p.Room), k.Engine.Resize(ctx, w, v.Volume, p.Room)
	}
	if user != nil || !deps.Openable(v.Backing) {
		v.Backing = nil
	}
	if err := k.AcquireLayers(ctx, w, v.Backing); api.KindOf(err) == api.KindOutOfScope {
		v.Backing = nil
	} else if err != nil {
		return "", err
	}
	err := k.extend(ctx, c, p, v.Volume)
	switch {
	case err != nil:
	case user != nil:
		if err = k.ActivatePaused(ctx, user.UUID); err == nil {
			err = k.Virt.BlockResize(ctx, user.UUID, user.Target, p.Size)
		}
	case p.Format == deps.FormatQcow2 && p.Size != v.VirtualSize():
		err = k.resizeImage(ctx, v, p.Size)
	}
	return k.summary(p, user, max(p.Room, v.Size)), err
}

// resizeImage resizes an idle qcow2 image. It first removes the bitmaps that a crash has invalidated, with which
// qemu-img would refuse, and the backup bitmaps that would not record the loss of the data at the end.
func (k volumeResize) resizeImage(ctx context.Context, v storage.Volume, size int64) error {
	smaller := size < v.VirtualSize()
	if smaller && len(v.Bitmaps) < v.Image.Header.Bitmaps {
		return deps.BadRequest("its dirty bitmaps cannot be read; check the image with 'qemu-img check'")
	}
	key, err := passphrase(ctx, k.Deps, v, "resize")
	for _, b := range v.Bitmaps {
		if err == nil && (b.InUse || smaller && b.Own()) {
			err = k.Images.RemoveBitmap(ctx, v.Image, b.Name, key)
		}
	}
	if err != nil {
		return err
	}
	return k.Images.Resize(ctx, qemuimg.ChainName(v.Image, v.Backing), size, smaller, key)
}
