package clone

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
)

// reidentify gives the copy of a cloud-init seed the clone's instance ID and host name, so that cloud-init treats the
// clone as a new machine.
func (k guestClone) reidentify(ctx context.Context, p plan, d disk) (note string, err error) {
	if d.Reseed {
		content, err := k.readSeed(ctx, d.From)
		if err != nil {
			return "", err
		}
		if err := seed.Write(ctx, k.Resolver.Root+deps.Device(d.To), content); err != nil {
			return "", err
		}
	}
	found, err := seed.Reidentify(ctx, k.Resolver.Root+deps.Device(d.To), seed.Identity{UUID: p.UUID, Name: p.Name})
	if !found {
		api.Warn(ctx, api.WarnOther, "", "%s no longer contains the cloud-init seed, so the clone keeps the instance ID of %s", d.Target, p.Guest)
		return "", err
	}
	return "; cloud-init gets a new instance ID and host name, with the same user-data and network configuration", nil
}

// readSeed reads a seed without a lock.
func (k guestClone) readSeed(ctx context.Context, volume string) (seed.Content, error) {
	vg, lv, _ := strings.Cut(volume, "/")
	image, err := k.Engine.Readers(ctx, k.Resolver.Root, vg)(lv)(storage.Range{Length: seed.Size})
	if err != nil {
		return seed.Content{}, err
	}
	content, err := seed.Parse(image)
	if err != nil {
		return content, deps.BadRequest("cannot read the cloud-init seed %s: %v; replace or detach it", volume, err)
	}
	return content, nil
}
