package create

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/ingest"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/seed"
)

// planSeed validates the cloud-init arguments, and returns nil if there are none.
func planSeed(ctx context.Context, a api.GuestCreateArgs) (*provision.SeedPlan, error) {
	p := &provision.SeedPlan{SSHKeys: a.SSHKeys, UserData: a.UserData != "", NetworkConfig: a.NetworkConfig != ""}
	if len(p.SSHKeys) == 0 && !p.UserData && !p.NetworkConfig {
		return nil, nil //nolint:nilnil // no seed
	}
	c, err := p.Content(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.Check(); err != nil {
		return nil, deps.BadRequest("%v", err)
	}
	return p, nil
}

// addSeed adds the seed as an ordinary raw disk, so that migrations, backups, moves and deletion include it.
func (k guestCreate) addSeed(ctx context.Context, d *provision.Draft, p *provision.SeedPlan) error {
	bus := d.Domain.Devices.Disks[0].Target.Bus // that of the system disk
	target := d.FreeTarget(bus)
	extent, _, err := k.Engine.ExtentSize(ctx, d.VG)
	size := deps.RoundUp(seed.Size, extent)
	volume := ingest.Plan{
		ImportArgs: api.ImportArgs{Volume: k.NewDiskName(ctx, d.VG, d.Name, target), ToFormat: deps.FormatRaw},
		Size:       size, Need: size,
	}
	x := d.AddDisk(provision.Disk{Target: target, Plan: volume, Seed: p}, bus)
	x.Serial, x.Snapshot, x.Driver.Discard = seed.Serial, "no", "ignore"
	return err
}
