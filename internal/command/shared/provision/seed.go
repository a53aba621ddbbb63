package provision

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/seed"
)

// SeedPlan is the part of a cloud-init seed that may be stored. The rest is confidential.
type SeedPlan struct {
	SSHKeys       []string `json:"ssh_keys,omitempty"`
	UserData      bool     `json:"user_data,omitempty"`
	NetworkConfig bool     `json:"network_config,omitempty"`
}

// Content returns what the seed is to contain. It fails if the confidential arguments are not available.
func (p SeedPlan) Content(ctx context.Context) (c seed.Content, _ error) {
	c.SSHKeys = p.SSHKeys
	c.UserData, _ = command.Confidential(ctx, api.ArgUserData)
	c.NetworkConfig, _ = command.Confidential(ctx, api.ArgNetworkConfig)
	if p.UserData && c.UserData == "" || p.NetworkConfig && c.NetworkConfig == "" {
		return c, deps.BadRequest("the user-data or network-config is not a string, " +
			"or was lost in an interruption because it is not journalled; repeat the command")
	}
	return c, nil
}

func (k Base) writeSeed(ctx context.Context, p Plan, d Disk, out dest.Dest) error {
	c, err := d.Seed.Content(ctx)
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
