// Package refuse builds the errors with which commands turn down a request.
package refuse

import (
	"virtlvm/internal/api"
	"virtlvm/internal/config"
)

// BadRequest returns an error for invalid arguments.
func BadRequest(format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, format, args...)
}

// InUse returns an error for an object that is in use.
func InUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

// Unsupported returns an error for a request that virtlvm cannot serve.
func Unsupported(format string, args ...any) error {
	return api.Errorf(api.KindUnsupported, format, args...)
}

// Undetermined is the error of a method that must be called again.
func Undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

// RootOnly returns the error for a request that only root may make.
func RootOnly(format string, args ...any) error {
	return api.Errorf(api.KindForbidden, "permission denied: only root may "+format, args...)
}

// TimeoutAsRefusal makes a timeout during planning definite. Nothing has changed, so the outcome is not open.
func TimeoutAsRefusal(err error) error {
	if err != nil && api.KindOf(err) == api.KindUnknown {
		return BadRequest("%v", err)
	}
	return err
}

// SavedImage returns the error for a disk that a managed-save image depends on.
func SavedImage(guest, host, volume string) error {
	return InUse("guest %s has a managed-save image that depends on the current content of %s; "+
		"start the guest, or discard the image with %s", guest, volume, api.AdviseOn(host, "virsh managedsave-remove %s", guest))
}

// NoDisk is the refusal of a target that a guest does not have.
func NoDisk(guest, target string) error {
	return BadRequest("guest %s has no disk %q; see %s", guest, target, api.Advise("virtlvm guest show %s", guest))
}

// InvalidBandwidth validates a limit in MiB/s.
func InvalidBandwidth(n int64) error {
	if n < 0 || n > 1<<30 {
		return BadRequest("invalid bandwidth %d MiB/s; specify a positive limit, or 0 for no limit", n)
	}
	return nil
}

// InvalidMigration validates the limits of a migration.
func InvalidMigration(o api.MigrationOptions) error {
	if o.MaxDowntime < 0 || o.MaxDowntime > config.MaxDowntime.Milliseconds() {
		return BadRequest("invalid downtime of %d ms; specify at most %s", o.MaxDowntime, config.Short(config.MaxDowntime))
	}
	return InvalidBandwidth(o.Bandwidth)
}

// InvalidShutdownTimeout validates the time that a guest is given to shut down.
func InvalidShutdownTimeout(seconds int64) error {
	if seconds < 0 || seconds > 24*60*60 {
		return BadRequest("invalid shutdown timeout of %d seconds; specify at most 24 hours", seconds)
	}
	return nil
}

// InvalidZeroing refuses contradictory zeroing options.
func InvalidZeroing(o api.Zeroing) error {
	if o.Zero && o.NoZero {
		return BadRequest("--zero and --no-zero cannot be used together")
	}
	return nil
}
