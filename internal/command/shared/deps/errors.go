package deps

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/inventory"
)

// BadRequest returns an error for invalid arguments.
func BadRequest(format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, format, args...)
}

// InUse returns an error for an object that is in use.
func InUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

// Undetermined is the error of a method that must be called again.
func Undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

// KeptNote explains why an incomplete volume could not be removed. It returns the error instead if a retry may help.
func KeptNote(volume string, err error) (note string, again error) {
	if err == nil {
		return "", nil
	}
	switch api.KindOf(err) {
	case api.KindInUse, api.KindHeld:
		return fmt.Sprintf("; the incomplete volume %s remains: %v; remove it with %s once it is no longer in use",
			volume, err, api.Advise("virtlvm volume delete %s", volume)), nil
	case api.KindOutOfScope:
		return fmt.Sprintf("; the incomplete copy %s remains: %v", volume, err), nil
	case api.KindForbidden: // another command created it
		return fmt.Sprintf("; %v", err), nil
	}
	return "", err
}

// IsNotFound reports whether a volume or guest does not exist. It is false if the volume group is unavailable.
func IsNotFound(err error) bool { return inventory.IsGone(err) }

// Retryable reports whether an error leaves the outcome open or is due to an unreachable daemon.
func Retryable(ctx context.Context, err error) bool {
	return OutcomeUnknown(ctx, err) || api.KindOf(err) == api.KindUnreachable
}

// SavedImage returns the error for a disk that a managed-save image depends on.
func SavedImage(guest, host, volume string) error {
	return InUse("guest %s has a managed-save image that depends on the current content of %s; "+
		"start the guest, or discard the image with %s", guest, volume, api.AdviseOn(host, "virsh managedsave-remove %s", guest))
}

// OutcomeUnknown reports whether an error leaves the outcome of an attempt open, so that it must be retried.
func OutcomeUnknown(ctx context.Context, err error) bool {
	kind := api.KindOf(err)
	return err != nil && (ctx.Err() != nil || kind == api.KindUnknown || kind == api.KindStuck)
}

// Unsupported returns an error for a request that virtlvm cannot serve.
func Unsupported(format string, args ...any) error {
	return api.Errorf(api.KindUnsupported, format, args...)
}

// NoDisk is the refusal of a target that a guest does not have.
func NoDisk(guest, target string) error {
	return BadRequest("guest %s has no disk %q; see %s", guest, target, api.Advise("virtlvm guest show %s", guest))
}
