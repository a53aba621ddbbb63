package lifecycle

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Registry keeps the records of registered guests in step with their runs. Package guestsync implements it.
type Registry interface {
	// Preparing decides the start of any guest, registered or not, before its top images are locked.
	Preparing(ctx context.Context, d *domain.Domain, images []inventory.Image) error
	// Contended follows a start that has found a volume locked. It reports whether the holder has given way. The holder
	// is not asked if the start would be refused anyway; the error says why.
	Contended(ctx context.Context, dom *domain.Domain) (bool, error)
	// Starting decides a start or an incoming migration once the volumes are held.
	Starting(ctx context.Context, d *domain.Domain) error
	Started(ctx context.Context, uuid string)
	// Migrating can refuse the migrate hook of any guest, after the volumes of a live migration have been reserved.
	// granted is the domain with the grant of that migration, or nil. Migrating returns it, with any changes of its own.
	Migrating(ctx context.Context, d *domain.Domain, granted []byte) ([]byte, error)
	// Restoring announces that the next start of a guest resumes from an image.
	Restoring(uuid string)
	// Releasing receives the release hook of any guest, after which libvirt deletes the state of a transient one.
	Releasing(call api.HookCall)
	// Ended is called with libvirt's reason before the volumes are released. If late, they may be released already.
	Ended(ctx context.Context, uuid, reason string, late bool)
	// Released follows the attempt to release the volumes of any guest, while libvirt still waits for the hook.
	Released(ctx context.Context, call api.HookCall)
}

// Memory lets the saved memory of a guest resume only on the disks that it left. Package savedmemory implements it.
type Memory interface {
	// Restoring can refuse the image of a restore hook, before anything is locked.
	Restoring(ctx context.Context, call api.HookCall, d *domain.Domain) error
	// Reverting reports whether a prepare hook belongs to the revert to a snapshot of libvirt with a memory file.
	Reverting(ctx context.Context, call api.HookCall) bool
	// Preparing can refuse a start with saved memory once the volumes are held.
	Preparing(ctx context.Context, call api.HookCall, d *domain.Domain) error
	// Launching invalidates the saved memory of a guest that is about to boot.
	Launching(ctx context.Context, uuid string) error
	// Launched invalidates the saved memory that a guest has just loaded.
	Launched(ctx context.Context, uuid string) error
	// Ended receives the release hook before the volumes are released.
	Ended(ctx context.Context, uuid string, call api.HookCall)
	// ReasonOf returns libvirt's reason for the end of a guest, such as "saved".
	ReasonOf(release api.HookCall) string
	// Adopted follows each adoption of a running guest.
	Adopted(ctx context.Context, uuid string) error
}

// Bitmaps keeps the dirty bitmaps of backups from obstructing libvirt. It refuses nothing. Package bitmaps implements it.
type Bitmaps interface {
	// Arriving announces that the next start of a guest is an incoming migration, whose source has the images open.
	Arriving(uuid string)
	// Starting precedes a QEMU once its volumes are held. libvirt may be reverting the guest to an internal snapshot.
	Starting(ctx context.Context, d *domain.Domain)
	// Ended is called with libvirt's reason while the release hook waits, and before the volumes are released.
	Ended(ctx context.Context, d *domain.Domain, reason string)
}

// Witness logs the runs of guests. A call is repeated if the daemon dies in the hook. Package audit implements it.
type Witness interface {
	// Started follows a start, but no arrival by migration.
	Started(ctx context.Context, call api.HookCall, run running.Run)
	// Arriving announces a QEMU that waits for a live migration. isShared is set if that migration shares volumes.
	Arriving(call api.HookCall, run running.Run, isShared bool)
	// Ended receives the end of a run before that is stored.
	Ended(ctx context.Context, call api.HookCall, end End)
}

// End is the end of a guest's QEMU process on this host.
type End struct {
	running.Run
	// Corrected is the reason that the EndingFunc has returned.
	Corrected string
	// WasCopy is set for the source of a finished migration, and for the destination of a failed one.
	WasCopy bool
}

// EndingFunc corrects libvirt's reason for the end of a guest, and describes the end if it is a failure.
type EndingFunc func(uuid string, release api.HookCall) (corrected, failure string)
