package guest

import (
	"context"
	"time"

	"virtlvm/internal/cluster/placement"
)

// startClaimLife spans the time from the choice of a host to the command's start there, and from that to the launch of QEMU.
const startClaimLife = time.Minute

// claim announces the guest to its host. The origin and the executor of the command have the same owner.
func (p startPlan) claim() placement.Claim {
	return placement.Claim{Owner: p.withdrawal().Owner, Guests: []placement.Resident{{Name: p.Guest, UUID: p.UUID}}, Life: startClaimLife}
}

func (p startPlan) withdrawal() placement.Claim { return placement.Claim{Owner: "start " + p.Guest} }

// claimHost claims the chosen host, so that starts which are submitted at the same moment, on any hosts, count against each other.
func (k start) claimHost(ctx context.Context, p startPlan, starting []instance) string {
	choose := func(rules placement.Rules) placement.Choice { return k.chooseBeside(p.survey, rules, starting) }
	return k.Placement().ConfirmChoice(ctx, k.Peers, p.survey, p.rules, p.claim(), choose).Host
}

// announce claims this host. It warns if the guest overcommits it only because of a command that the plan has not seen.
func (k start) announce(ctx context.Context, p startPlan) {
	here := k.Placement()
	load := here.ClaimOn(ctx, k.Peers, k.Host, p.claim())
	if p.Memory > 0 && !p.Overcommits {
		guest := placement.Resident{UUID: p.UUID, Memory: p.Memory, Huge: p.Huge, PageSize: p.PageSize}
		load.Fit(guest).WarnOfOvercommit(ctx, p.Guest, k.Host)
	}
}

// withdraw ends the claim on this host.
func (k start) withdraw(ctx context.Context, p startPlan) {
	k.Placement().ClaimOn(ctx, k.Peers, k.Host, p.withdrawal())
}
