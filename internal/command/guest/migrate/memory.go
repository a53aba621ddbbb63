package migrate

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
)

// claimLife spans the time from the start of the command to that of QEMU on the destination, which counts the guest from then on.
const claimLife = 2 * time.Minute

// checkMemory refuses a destination that lacks the guest's huge pages, and warns of one that lacks normal memory. The guest may not
// use all of that.
func (k Migration) checkMemory(ctx context.Context, plan *MigrationPlan, definition []byte) error {
	size, err := placement.ResidentOf(definition)
	if err != nil {
		return err
	}
	size.Name = plan.Guest
	size.UUID = plan.UUID
	plan.Size = size

	load := k.Placement().ClaimOn(ctx, k.Peers, plan.To, placement.Claim{})
	if load.Total == 0 { // it has not answered
		return nil
	}
	fit := load.Fit(size)
	lack := fit.Against(0)
	plan.Overcommits = fit.Overcommits(0)
	usesHugePages := fit.PageSize != 0 && load.DefaultPage != 0
	switch {
	case lack != "" && usesHugePages:
		return errors.New(lack + "; reserve more pages there, or choose another host")
	case plan.Overcommits:
		fit.WarnOfOvercommit(ctx, plan.Guest, plan.To)
	case lack != "":
		api.Warn(ctx, api.WarnPlacement, plan.To, "%s has %s; the kernel ends a guest if %s uses it all", plan.To, lack, plan.Guest)
	}
	return nil
}

func (p MigrationPlan) withdrawal() placement.Claim {
	return placement.Claim{Owner: "migrate " + p.UUID}
}

// announce makes other commands count the guest on its destination. It warns if the guest overcommits that only because of a command
// that the plan has not seen.
func (k Migration) announce(ctx context.Context, plan MigrationPlan) {
	if plan.Size.UUID == "" { // release 0.6.0 has made the plan
		return
	}
	claim := placement.Claim{Owner: plan.withdrawal().Owner, Guests: []placement.Resident{plan.Size}, Life: claimLife}
	load := k.Placement().ClaimOn(ctx, k.Peers, plan.To, claim)
	if !plan.Overcommits {
		load.Fit(plan.Size).WarnOfOvercommit(ctx, plan.Guest, plan.To)
	}
}

// endClaim ends the claim on the destination.
func (k Migration) endClaim(ctx context.Context, plan MigrationPlan) {
	k.Placement().ClaimOn(ctx, k.Peers, plan.To, plan.withdrawal())
}
