package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// inPlace is a value of cloud_init_update.
const inPlace = "in_place"

// seed returns all parts of cloud_init. An unknown one is empty.
func (m guest) seed() api.SeedChange {
	c, keys := fields[cloudInit](m.CloudInit), []string{}
	if known(c.SSHKeys) {
		for _, key := range elements[string](c.SSHKeys) {
			keys = append(keys, strings.TrimSpace(key))
		}
	}
	return api.SeedChange{SSHKeys: &keys, UserData: new(c.UserData.ValueString()), NetworkConfig: new(c.NetworkConfig.ValueString())}
}

func (m guest) seedText() types.String { return canonical(m.CloudInit, string(encode(m.seed()))) }

// reseeds reports whether an update gives the guest's seed the content of the configuration.
func reseeds(prior, next guest) bool {
	spelledOut := prior.CloudInit.IsNull() && next.seedText().ValueString() == string(encode(prior.seed()))
	return next.CloudInitUpdate.ValueString() == inPlace && !next.CloudInit.IsNull() && !spelledOut && !next.seedText().Equal(prior.seedText())
}

func (c *cluster) planSeed(ctx context.Context, prior, next guest) error {
	if !reseeds(prior, next) {
		return nil
	}
	name := prior.Name.ValueString()
	warn(ctx, "if the seed of guest %s differs, it is rewritten; %s", name, api.SeedEffect)
	return c.probe(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: name, SeedChange: next.seed()})
}

func (u *updater) reseed(ctx context.Context) error {
	if !reseeds(*u.reached, u.next) {
		return nil
	}
	c, err := u.submit(ctx, api.KindGuestSet, u.Name, api.GuestSetArgs{Guest: u.Name, SeedChange: u.next.seed()})
	if err != nil {
		return err
	}
	var result api.GuestSetResult
	if err := json.Unmarshal(c.Answer, &result); err != nil {
		return fmt.Errorf("cannot read the result of %s: %w", c.Kind, err)
	}
	u.reseeded = len(result.Changes) > 0
	return nil
}
