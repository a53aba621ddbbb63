package definition

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Registry is the part of guestsync.Registry that stores the definitions of registered guests.
type Registry interface {
	lookup.Registry
	Change(ctx context.Context, uuid string, change func(*registration.Guest) error) error
	Publish(ctx context.Context, uuid string, withState bool) error
}

// States is the part of guestsync.States that notes which host has the newest NVRAM and TPM state.
type States interface {
	Vouch(uuid string) error
	Replaced(uuid string, state gueststate.Bundle) error
}

// Engine is the part of the engine that an Editor uses.
type Engine interface {
	// Chain reads the images of a disk, top first.
	Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
	HoldsBy(owner string) []model.Hold
	HoldsOf(id model.VolumeID) []model.Hold
}

// Validator returns why libvirt would not define or start a guest. It changes nothing.
type Validator interface {
	Validate(ctx context.Context, xml string) error
}

// Editor changes definitions for commands.
type Editor struct {
	Local    Local
	Lookup   lookup.Lookup
	Engine   Engine
	Records  record.Store
	Registry Registry
	States   func() States
	Libvirt  Validator
	QEMUs    QEMUs
	// VolumeOf returns the managed volume of a disk's top image, if it has one.
	VolumeOf func(context.Context, *domain.Domain, domain.Disk) (model.Volume, bool, error)
	// RecordVG selects the VG for a new record of a guest with some images.
	RecordVG func(ctx context.Context, images []string) (string, error)
}

// Guest identifies a guest by its UUID. The name is for messages, and identifies a definition that cannot be parsed.
type Guest struct{ Name, UUID string }

// NoCommand is the key for a repair that belongs to no command, such as the engine's after a refused start.
const NoCommand = ""

// Edit makes a change for the command with a key. It can be repeated.
//
// Steps:
//  1. Lock the guest's record, unless the command has it already. The type custody lists the cases.
//  2. Bring this host's copy of a registered guest up to date.
//  3. Change that copy, in its turn.
//  4. Store the result in the record of a registered guest, and wait for the other hosts to install it. For any other
//     guest, send them the change.
//  5. Unlock the record, if step 1 has locked it. After an unknown outcome, the command keeps the lock, because libvirt may
//     yet make the change.
//
// Commit point: libvirt's replacement of the file, in step 3.
//
// After a crash: the command repeats the change. If its host stays down, the others keep the previous definition, and the
// change of a registered guest is merged on the host's return, like one made with virsh.
func (e Editor) Edit(ctx context.Context, key string, g Guest, change Change) error {
	held, err := e.lock(ctx, key, g, change.needs)
	if err != nil {
		return err
	}

	err = e.editIn(ctx, held, g, change)
	if held == lockedNow && !isUnsettled(ctx, err) {
		e.Unlock(ctx, key, g)
	}
	return err
}

// editIn does steps 2 to 4.
func (e Editor) editIn(ctx context.Context, held custody, g Guest, change Change) error {
	// A command that had the lock before has refreshed the copy then, and may be in the middle of several changes.
	if held != lockedBefore && held != noLockNeeded {
		if err := e.refresh(ctx, held, g, change.needs); err != nil {
			return err
		}
	}
	if held == runsElsewhere && e.delegate(ctx, g, change) {
		return e.awaitHosts(ctx, g)
	}

	made, err := change.make(ctx, e, g)
	if err != nil || made == nil {
		return err
	}

	err = e.spread(ctx, g, *made, change.reach)
	if change.isBestEffort && err != nil {
		api.Warn(ctx, api.WarnNotUpdated, "", "the other hosts do not have the new definition of guest %s yet: %v", g.Name, err)
		return ctx.Err()
	}
	return err
}

// refresh does step 2.
func (e Editor) refresh(ctx context.Context, held custody, g Guest, needs lockNeed) error {
	err := e.Registry.Refresh(ctx, g.UUID)

	// Trouble with the record stops neither the work on a running guest, whose copy is the one that counts, nor a change
	// that must be made. Step 4 reports it.
	if held == lockedHere || needs.follows {
		tolerate.Log(ctx, "update a guest from its record", err)
		return ctx.Err()
	}
	return err
}

// isUnsettled reports whether an error leaves the outcome of a step open.
func isUnsettled(ctx context.Context, err error) bool {
	kind := api.KindOf(err)
	return err != nil && (ctx.Err() != nil || kind == api.KindUnknown || kind == api.KindStuck)
}

func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }
