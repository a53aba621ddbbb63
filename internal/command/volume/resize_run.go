package volume

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// resized describes a resize that has succeeded.
type resized struct {
	volumeSize int64
	user       *guestdisk.User // nil if no guest runs with the volume
}

// sizeChangeError is an error of Engine.Resize, which says itself what could not be done to the volume.
type sizeChangeError struct{ error }

func (e sizeChangeError) Unwrap() error { return e.error }

// changeSize extends or reduces the volume itself.
func (k volumeResize) changeSize(ctx context.Context, work activation.Owner, volume model.Volume, size int64) error {
	if err := k.Engine.Resize(ctx, work, volume, size); err != nil {
		return sizeChangeError{err}
	}
	return nil
}

// run runs the steps that remain, and describes the result. It makes a provisional plan final. startErr is the error of Start.
func (k volumeResize) run(
	ctx context.Context, cmd command.Command, plan *resizePlan, volume model.Volume, startErr error,
) (done resized, err error) {
	if volume.ID != plan.ID {
		return resized{}, refuse.InUse("%s was replaced by another volume after the command was submitted; repeat the command", plan.Volume)
	}
	if volume.HasTag(model.TagIncomplete + cmd.Key) { // an earlier attempt has begun an extension with zeroing
		if err := k.zeroAdded(ctx, cmd, *plan, volume); err != nil {
			return resized{}, err
		}
	}
	// A cancellation takes effect only while nothing has changed.
	mayBeUntouched := plan.Provisional || volume.Size == plan.Old
	if cmd.Cancelled != "" && mayBeUntouched && !k.hasResized(ctx, *plan, volume) {
		return resized{}, errors.New(cmd.Cancellation())
	}

	user, err := k.GuestDisks().UserOf(volume)
	if err != nil {
		return resized{}, err
	}
	if user != nil {
		done, err = k.resizeHeld(ctx, cmd, plan, volume, user)
	} else {
		done, err = k.resizeIdle(ctx, cmd, plan, volume, startErr)
	}
	if err != nil {
		return resized{}, err
	}

	if volume.Thin() && plan.Format == storage.Qcow2 {
		if err := markThin(ctx, k.Deps, activation.Owner{Key: cmd.Key}, volume, plan.Size); err != nil {
			return resized{}, err
		}
	}
	return done, nil
}

// hasResized reports whether the command has given the image its new size: the daemon may have stopped between that and the verdict.
func (k volumeResize) hasResized(ctx context.Context, plan resizePlan, volume model.Volume) bool {
	if plan.Provisional && plan.Relative { // any change is that of another command
		return false
	}
	if plan.Format == storage.Raw {
		hasNewSize := volume.Size == cmp.Or(plan.Room, plan.Size) && volume.Size != plan.Old
		return hasNewSize && Interrupted(volume) == ""
	}
	return k.Engine.Describe(ctx, volume, plan.Format).VirtualSize() == copyplan.RoundUp(plan.Size, copyplan.Sector)
}

// resizeIdle acquires and resizes a volume that no guest runs with on this host.
func (k volumeResize) resizeIdle(
	ctx context.Context, cmd command.Command, plan *resizePlan, volume model.Volume, startErr error,
) (done resized, err error) {
	if plan.Format == storage.Raw && k.hasResized(ctx, *plan, volume) {
		return resized{volumeSize: volume.Size}, nil // done before a crash; another host may hold it now
	}

	work := activation.Owner{Key: cmd.Key}
	if plan.Shrink {
		if err := k.checkHeldThroughout(ctx, work, volume, startErr); err != nil {
			if !kind.IsOutcomeOpen(ctx, err) && k.hasResized(ctx, *plan, volume) {
				return resized{volumeSize: volume.Size}, nil // done before the lock was lost
			}
			return resized{}, err
		}
	}

	volume, err = k.acquire(ctx, cmd.Key, *plan)
	if err != nil {
		return resized{}, err
	}
	if err := managedlv.CheckCurrent(volume); err != nil {
		return resized{}, err
	}
	return k.resizeHeld(ctx, cmd, plan, volume, nil)
}

// checkHeldThroughout returns nil if only this command has held a volume that is to shrink. startErr is the error of Start.
func (k volumeResize) checkHeldThroughout(ctx context.Context, work activation.Owner, volume model.Volume, startErr error) error {
	heldThroughout, err := k.Locking().HeldExclusively(ctx, work, volume)
	if err != nil {
		return err
	}
	if heldThroughout {
		return nil
	}
	if startErr != nil {
		return errors.New(startErr.Error()) // drops the error kind, so that it is not retried
	}
	return refuse.InUse("it may have been modified because the command lost its exclusive lock " +
		"(this host restarted, or the lock was released manually); repeat the command to shrink it anyway")
}

// resizeHeld resizes a volume that its running guest holds, or the command itself if user is nil. It repeats the checks
// of Plan under that lock.
func (k volumeResize) resizeHeld(
	ctx context.Context, cmd command.Command, plan *resizePlan, volume model.Volume, user *guestdisk.User,
) (done resized, err error) {
	content, err := k.resizable(ctx, volume, plan.Format)
	if err != nil {
		return resized{}, err
	}
	if plan.Provisional {
		if err := k.finalizePlan(ctx, cmd, plan, content, user); err != nil {
			return resized{}, err
		}
	}
	if plan.Room == 0 { // an older release has made the plan
		if _, err := k.planRoom(ctx, plan, content); err != nil {
			return resized{}, err
		}
	}

	shrinks := plan.Size < content.VirtualSize()
	if shrinks && content.Size != plan.Old && content.Size != plan.Room { // the only check of a plan of an older release
		return resized{}, refuse.InUse("it was resized by another command")
	}
	if err := checkDirection(*plan, content, user); err != nil {
		return resized{}, err
	}

	// Only a raw volume is reduced: a smaller qcow2 image may still have clusters at the end of its volume.
	work := activation.Owner{Key: cmd.Key}
	if shrinks && plan.Format == storage.Raw {
		if err := k.changeSize(ctx, work, content.Volume, plan.Room); err != nil {
			return resized{}, err
		}
		return resized{volumeSize: plan.Room}, nil
	}

	content.Backing, err = k.acquireChain(ctx, work, content.Backing, user)
	if err != nil {
		return resized{}, err
	}
	if err := k.extend(ctx, cmd, *plan, content.Volume); err != nil {
		return resized{}, err
	}
	if err := k.resizeDisk(ctx, *plan, content, user); err != nil {
		return resized{}, err
	}
	return resized{volumeSize: max(plan.Room, content.Size), user: user}, nil
}

// acquireChain acquires and returns the backing chain with which qemu-img opens an idle image. It returns none if a
// guest runs with the image, or if the chain cannot be opened or is not managed.
func (k volumeResize) acquireChain(
	ctx context.Context, work activation.Owner, chain []storage.Layer, user *guestdisk.User,
) ([]storage.Layer, error) {
	if user != nil || !copyplan.Openable(chain) {
		return nil, nil
	}
	err := k.Sources().AcquireLayers(ctx, work, chain)
	if api.KindOf(err) == api.KindOutOfScope {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return chain, nil
}

// resizeDisk gives the disk its new size, once the volume has room for it. An idle raw volume needs nothing more.
func (k volumeResize) resizeDisk(ctx context.Context, plan resizePlan, content storage.Volume, user *guestdisk.User) error {
	if user != nil {
		if err := k.PausedGuests().ActivatePaused(ctx, user.UUID); err != nil {
			return err
		}
		return k.Virt.BlockResize(ctx, user.UUID, user.Target, plan.Size)
	}
	if plan.Format == storage.Qcow2 && plan.Size != content.VirtualSize() {
		return k.resizeImage(ctx, content, plan.Size)
	}
	return nil
}

// resizeImage resizes an idle qcow2 image. It first removes the bitmaps that a crash has invalidated, with which
// qemu-img would refuse, and the backup bitmaps that would not record the loss of the data at the end.
func (k volumeResize) resizeImage(ctx context.Context, content storage.Volume, size int64) error {
	shrinks := size < content.VirtualSize()
	if shrinks && len(content.Bitmaps) < content.Image.Header.Bitmaps {
		return refuse.BadRequest("its dirty bitmaps cannot be read; check the image with %s", api.Advise("qemu-img check"))
	}
	key, err := passphrase(ctx, k.Deps, content, "resize")
	if err != nil {
		return err
	}

	for _, bitmap := range content.Bitmaps {
		wouldMissShrink := shrinks && bitmap.Own()
		if bitmap.InUse || wouldMissShrink {
			if err := k.Images.RemoveBitmap(ctx, content.Image, bitmap.Name, key); err != nil {
				return err
			}
		}
	}
	return k.Images.Resize(ctx, qemuimg.ChainName(content.Image, content.Backing), size, shrinks, key)
}
