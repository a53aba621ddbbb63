package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Recovery declares how any host lets a guest start with all its writes after the executor of a command has failed.
// Package recovery runs its functions before a start. A type sets either Unneeded, or some of the other fields.
type Recovery struct {
	// Intent finishes a command that the guest's record names with this type.
	Intent IntentRecovery

	// Interrupted returns the key of the command whose tags keep guests from starting with a volume, or "".
	Interrupted func(model.Volume) string
	// Volume finishes that command for the guest with a UUID.
	Volume func(ctx context.Context, d Deps, uuid string, v model.Volume) error

	// Chain repairs the backing chain of a disk on v, if necessary. It is called for every disk.
	Chain func(ctx context.Context, d Deps, v model.Volume, disk domain.Disk) error

	// As names the types whose recovery applies, because this one submits them or leaves the same state.
	As []string

	// Unneeded is the reason why a guest has all its writes wherever the command is interrupted.
	Unneeded string
}

// RecoveredAs declares that the recoveries of other types cover a type.
func RecoveredAs(types ...string) Recovery { return Recovery{As: types} }

// NoRecovery declares why a type needs no recovery.
func NoRecovery(reason string) Recovery { return Recovery{Unneeded: reason} }

// Reasons that several types share.
var (
	OnlyCreates  = NoRecovery("it writes only new volumes and files, which are marked as incomplete until the end")
	OnlyDestroys = NoRecovery("it writes only volumes that the administrator has given up, and a repetition finishes it")
	OnlyMetadata = NoRecovery("it writes no image, and each definition, record or tag is replaced atomically")
	OnlyBackups  = NoRecovery("it works on backups, and changes no guest's disks")
	OnlyRunState = NoRecovery("it starts, stops or migrates guests, which keep their disks")
)

// IntentRecovery completes or undoes an interrupted command of a guest that runs nowhere. w holds the guest's record.
type IntentRecovery func(ctx context.Context, d Deps, w activation.Owner, intent *record.Intent) error

// With binds a recovery to its dependencies, for TakeOver.
func (r IntentRecovery) With(ctx context.Context, d Deps) func(activation.Owner, *record.Intent) error {
	return func(w activation.Owner, intent *record.Intent) error { return r(ctx, d, w, intent) }
}
