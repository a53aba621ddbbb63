package deps

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/capacity"
)

// NoSpace returns the error for a VG with too little free space.
func NoSpace(vg string, need, free int64) error {
	return BadRequest("not enough free space in volume group %s: %s required, %s free; %s",
		vg, api.FormatSize(need), api.FormatSize(free), capacity.Remedy(vg))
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

// Retryable reports whether an error leaves the outcome open or is due to an unreachable daemon.
func Retryable(ctx context.Context, err error) bool {
	return OutcomeUnknown(ctx, err) || api.KindOf(err) == api.KindUnreachable
}

// OutcomeUnknown reports whether an error leaves the outcome of an attempt open, so that it must be retried.
func OutcomeUnknown(ctx context.Context, err error) bool {
	kind := api.KindOf(err)
	return err != nil && (ctx.Err() != nil || kind == api.KindUnknown || kind == api.KindStuck)
}
