package lifecycle

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Migrations is the destination's side of a live migration. Package migration describes the handoff.
type Migrations interface {
	// Incoming reserves the volumes of a live migration, all or none, and returns the definition with its grant.
	Incoming(context.Context, activation.Request, api.HookCall, *domain.Domain) (xml []byte, err error)
	// Prepare reports whether a prepare hook launches that migration. It refuses any other start while one is under way.
	Prepare(context.Context, activation.Request, api.HookCall) (isMigration bool, err error)
	// Starting clears what the gate knows of a guest's earlier migrations, before an ordinary start.
	Starting(uuid string) error
	// CheckCopiedDisks refuses a migration whose QEMU would copy a shared volume onto itself.
	CheckCopiedDisks(context.Context, activation.Request) error
	// CheckShareableDisks refuses a migration that would lose the cached writes to a shareable disk.
	CheckShareableDisks(*domain.Domain) error
	// Promise tells the source that the gate will announce the takeover.
	Promise(context.Context, *domain.Domain) error
	// Announce does that, for the gate.
	Announce(context.Context, api.HookCall) api.HookVerdict
	// Ended retracts the announcement for a guest that has ended without running.
	Ended(ctx context.Context, uuid string)
}

// migrate decides the first hook of an incoming migration, live or offline. For a live one, the hooks of a start follow.
//
// Incoming leaves nothing if it fails. It returns XML only if it has acquired volumes, which a refusal by the registry releases.
func (hk *Hooks) migrate(ctx context.Context, call api.HookCall, d *domain.Domain) (xml []byte, _ error) {
	granted, err := hk.Migrations.Incoming(ctx, requestFor(call), call, d)
	if err != nil {
		return nil, err
	}
	xml, err = hk.Registry.Migrating(ctx, d, granted)
	if err != nil && granted != nil {
		hk.Tracker.Abandon(context.WithoutCancel(ctx), d.UUID)
	}
	return xml, err
}
