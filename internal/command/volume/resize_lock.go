package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// finalizePlan makes a provisional plan final, while the volume is locked. An extension is planned again if another command has
// changed the size. A shrink is refused then, because it would discard other data than the user has meant.
func (k volumeResize) finalizePlan(
	ctx context.Context, cmd command.Command, plan *resizePlan, content storage.Volume, user *guestdisk.User,
) error {
	var args api.ResizeArgs // the plan has only the rounded, absolute size
	if err := kind.DecodeArgs(cmd.Args, &args); err != nil {
		return err
	}
	size := content.VirtualSize()
	isSatisfied := !plan.Relative && size == plan.Size
	isOvertaken := !plan.Relative && size > plan.Size
	// After a restart of the host, the command may have been reported as failed, and the other one may be its repetition.
	mustNotFollow := plan.Shrink || isOvertaken || cmd.Rebooted
	if size != plan.From && mustNotFollow && !isSatisfied {
		return refuse.InUse("it was resized by another command, from %s to %s; check the size, and repeat the command if it is still needed",
			api.FormatSize(plan.From), api.FormatSize(size))
	}

	final := *plan
	final.Provisional = false
	final.From = size
	final.Old = content.Size
	hasChanged := size != plan.From || content.Size != plan.Old
	if hasChanged && !plan.Shrink && !isSatisfied {
		final.Size = args.Size
		final.Add = args.Add
		if err := k.planSize(ctx, &final, content, user, 0); err != nil {
			return err
		}
		if err := checkDirection(final, content, user); err != nil {
			return err
		}
	}
	if err := command.Amend(ctx, final); err != nil {
		return err
	}
	*plan = final
	return nil
}

// acquire locks the planned volume. It waits briefly for a command of another host.
func (k volumeResize) acquire(ctx context.Context, key string, plan resizePlan) (volume model.Volume, err error) {
	err = k.afterOthers(ctx, key, plan.Volume, func() error {
		volume, err = managedlv.AcquirePlanned(ctx, k.Engine, activation.Owner{Key: key}, plan.Volume, plan.ID, model.RoleWritable)
		return err
	})
	return volume, err
}

// afterOthers calls try, and repeats it for a while if it is refused because another command has the volume. key is that of
// the caller's command, if it has one yet.
func (k volumeResize) afterOthers(ctx context.Context, key, volume string, try func() error) error {
	return wait.Briefly(ctx, volume, func() (obstacle string, err error) {
		err = try()
		if !k.isContended(ctx, key, volume, err) {
			return "", err
		}
		return err.Error(), err
	})
}

// isContended reports whether a refusal is due to a resize on this host, or to a command on another one.
func (k volumeResize) isContended(ctx context.Context, key, volume string, refusal error) bool {
	switch api.KindOf(refusal) {
	case api.KindInUse:
		return slices.ContainsFunc(k.Commands().Executing(ctx), func(other command.Command) bool {
			hasVolume := slices.ContainsFunc(other.Targets, func(target command.Target) bool { return target.Name == volume })
			return other.Kind == api.KindVolumeResize && other.Key != key && hasVolume
		})
	case api.KindHeld:
		lock, err := k.Locks.Show(ctx, volume)
		if err != nil || lock.Known == api.KnownUnknown {
			return false // the refusal says what is known
		}
		lasts := func(host api.LockHost) bool {
			return host.Mode != string(model.ModeOff) && host.Use != api.UseCommand && host.Use != api.UseEnding
		}
		return !slices.ContainsFunc(lock.Hosts, lasts)
	}
	return false
}
