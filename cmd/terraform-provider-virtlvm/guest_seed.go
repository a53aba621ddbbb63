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
	change, err := c.seedChange(ctx, name, next)
	if err != nil {
		return err
	}
	warn(ctx, "if the seed of guest %s differs, it is rewritten; %s", name, effectOf(change))
	return c.probe(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: name, SeedChange: change})
}

// seedChange returns the arguments that give a seed the content of cloud_init. They omit user-data that the seed already has, with
// which the guest would repeat its first boot for a new key.
func (c *cluster) seedChange(ctx context.Context, name string, m guest) (api.SeedChange, error) {
	change := m.seed()
	plan, err := c.preview(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: name, SeedChange: api.SeedChange{UserData: change.UserData}})
	if api.KindOf(err) == api.KindBadRequest { // a damaged seed needs all parts, and invalid user-data is refused again
		return change, nil
	}
	if err != nil {
		return change, err
	}
	if !writesSeed(plan) {
		change.UserData = nil
	}
	return change, nil
}

// writesSeed reads a plan of guest.set, whose targets are the guest, and its seed if that is written.
func writesSeed(plan api.CommandPlan) bool { return len(plan.Targets) > 1 }

func effectOf(change api.SeedChange) string {
	if change.UserData == nil {
		return api.SeedUpdateEffect
	}
	return api.SeedEffect
}

// seedHasDrifted reports whether a restore or an administrator has changed a seed that is updated in place.
func (c *cluster) seedHasDrifted(ctx context.Context, name string, m guest) bool {
	hasSeed := m.seedText().ValueString() != string(encode(guest{}.seed()))
	if m.CloudInitUpdate.ValueString() != inPlace || !fullyKnown(m.CloudInit) || m.CloudInit.IsNull() || !hasSeed {
		return false
	}
	plan, err := c.preview(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: name, SeedChange: m.seed()})
	if err != nil {
		warn(ctx, "cannot compare the seed of guest %s with cloud_init: %v", name, err)
		return false
	}
	return writesSeed(plan)
}

// planSeedRepair reports whether an update must restore the seed. No argument changes then, so unknown addresses ask for it.
func (c *cluster) planSeedRepair(ctx context.Context, prior guest, next *guest) bool {
	name := prior.Name.ValueString()
	if reseeds(prior, *next) || !c.seedHasDrifted(ctx, name, *next) {
		return false
	}
	change, err := c.seedChange(ctx, name, *next)
	if err != nil {
		warn(ctx, "cannot compare the user-data of guest %s with cloud_init: %v", name, err)
	}
	warn(ctx, "the seed of guest %s differs from cloud_init, and is rewritten; %s", name, effectOf(change))
	next.Addresses = types.ListUnknown(types.StringType)
	return true
}

func (u *updater) needsSeed(ctx context.Context) bool {
	if reseeds(*u.reached, u.next) {
		return true
	}
	repairMayBePlanned := u.next.Addresses.IsUnknown() && !u.reached.Addresses.IsUnknown()
	return repairMayBePlanned && u.seedHasDrifted(ctx, u.Name, u.next)
}

func (u *updater) reseed(ctx context.Context) error {
	if !u.needsSeed(ctx) {
		return nil
	}
	change, err := u.seedChange(ctx, u.Name, u.next)
	if err != nil {
		return err
	}
	c, err := u.submit(ctx, api.KindGuestSet, u.Name, api.GuestSetArgs{Guest: u.Name, SeedChange: change})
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
