package provision

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/ingest"
	"virtlvm/internal/disk/seed"
)

// seedPlan is the part of a cloud-init seed that may be stored. The rest is confidential.
type seedPlan struct {
	SSHKeys       []string `json:"ssh_keys,omitempty"`
	UserData      bool     `json:"user_data,omitempty"`
	NetworkConfig bool     `json:"network_config,omitempty"`
}

// planSeed validates the cloud-init arguments, and returns nil if there are none.
func planSeed(ctx context.Context, a api.GuestCreateArgs) (*seedPlan, error) {
	p := &seedPlan{SSHKeys: a.SSHKeys, UserData: a.UserData != "", NetworkConfig: a.NetworkConfig != ""}
	if len(p.SSHKeys) == 0 && !p.UserData && !p.NetworkConfig {
		return nil, nil //nolint:nilnil // no seed
	}
	c, err := p.content(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.Check(); err != nil {
		return nil, deps.BadRequest("%v", err)
	}
	return p, nil
}

func (p seedPlan) content(ctx context.Context) (c seed.Content, _ error) {
	c.SSHKeys = p.SSHKeys
	c.UserData, _ = command.Confidential(ctx, api.ArgUserData)
	c.NetworkConfig, _ = command.Confidential(ctx, api.ArgNetworkConfig)
	if p.UserData && c.UserData == "" || p.NetworkConfig && c.NetworkConfig == "" {
		return c, deps.BadRequest("the user-data or network-config is not a string, or was lost in an interruption because it is not journalled; repeat the command")
	}
	return c, nil
}

// addSeed adds the seed as an ordinary raw disk, so that migrations, backups, moves and deletion include it.
func (k base) addSeed(ctx context.Context, d *draft, p *seedPlan) error {
	bus := d.domain.Devices.Disks[0].Target.Bus // that of the system disk
	target := d.freeTarget(bus)
	extent, _, err := k.Engine.ExtentSize(ctx, d.VG)
	size := deps.RoundUp(seed.Size, extent)
	volume := ingest.Plan{ImportArgs: api.ImportArgs{Volume: k.NewDiskName(ctx, d.VG, d.Name, target), ToFormat: deps.FormatRaw}, Size: size, Need: size}
	x := d.addDisk(disk{Target: target, Plan: volume, Seed: p}, bus)
	x.Serial, x.Snapshot, x.Driver.Discard = seed.Serial, "no", "ignore"
	return err
}

func (k base) writeSeed(ctx context.Context, p plan, d disk, out dest.Dest) error {
	c, err := d.Seed.content(ctx)
	if err != nil {
		return err
	}
	c.Identity = seed.Identity{UUID: p.UUID, Name: p.Name}
	to, err := out.Create(ctx, dest.Spec{Size: d.Need})
	if err != nil {
		return err
	}
	return seed.Write(ctx, k.Resolver.Root+to.Path(), c)
}
