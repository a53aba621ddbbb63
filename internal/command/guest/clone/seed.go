package clone

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/seed"
)

// reidentify gives the copy of a cloud-init seed the clone's instance ID and host name, so that cloud-init treats the
// clone as a new machine.
func (k guestClone) reidentify(ctx context.Context, p plan, d disk) (note string, err error) {
	found, err := seed.Reidentify(ctx, k.Resolver.Root+deps.Device(d.To), seed.Identity{UUID: p.UUID, Name: p.Name})
	if !found {
		api.Warn(ctx, api.WarnOther, "", "%s no longer contains the cloud-init seed, so the clone keeps the instance ID of %s", d.Target, p.Guest)
		return "", err
	}
	return "; cloud-init gets a new instance ID and host name, with the same user-data and network configuration", nil
}
