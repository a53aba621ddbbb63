package migrate

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
)

// place selects the host of the guest, which also chooses a missing destination.
func (k Migration) place(ctx context.Context, args api.MigrateArgs) (string, error) {
	host, err := k.Lookup().Place(ctx, args.Guest)
	isRemote := host != "" && host != k.Host
	if err != nil || args.To != "" || !isRemote {
		return host, err
	}
	canChoose, err := api.CallFeature.Do(ctx, k.Peers, host, api.FeatureHostFailures)
	if err != nil || canChoose {
		return host, err
	}
	return "", refuse.Unsupported("guest %s is on %s, whose release cannot choose a destination; specify --to-host", args.Guest, host)
}

// planAnywhere is Plan for a request that need not name the destination.
func (k Migration) planAnywhere(ctx context.Context, args api.MigrateArgs) (command.Plan, error) {
	if args.To != "" {
		return k.Plan(ctx, args)
	}
	if args.Offline || args.URI != "" {
		return command.Plan{}, refuse.BadRequest("--offline and --uri require a destination; specify --to-host")
	}
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if err := guest.CheckLocated(); err != nil {
		return command.Plan{}, err
	}
	if !guest.Running() {
		return command.Plan{}, api.Errorf(api.KindNotFound, "guest %s is not running; %s chooses a host for it",
			args.Guest, api.Advise("virtlvm guest start %s", args.Guest))
	}

	unplaced := MigrationPlan{MigrateArgs: args, UUID: guest.UUID}
	choice, err := k.choose(ctx, unplaced)
	if err != nil {
		return command.Plan{}, err
	}
	unplaced.To = choice.Host
	plan, err := k.Plan(ctx, unplaced.MigrateArgs)
	if err != nil && !command.IsPreview(ctx) {
		k.endClaim(ctx, unplaced)
	}
	plan.Guests = []api.PlannedGuest{{Guest: args.Guest, From: k.Host, To: choice.Host, Reason: choice.Reason(), Hosts: choice.Hosts}}
	return plan, err
}

// choose selects the destination as a drain would. Except in a preview, it claims the host, so that migrations which are submitted
// together count against each other, and a keep-together group follows its first member.
func (k Migration) choose(ctx context.Context, plan MigrationPlan) (placement.Choice, error) {
	locator := locate.Locator{Deps: deps.AheadOfBackups(ctx, k.Deps)}
	live, err := locator.Examine(ctx, k.Host, plan.Guest)
	if err != nil {
		return placement.Choice{}, refuse.Unsupported("cannot migrate %s: %v", plan.Guest, err)
	}
	others := slices.DeleteFunc(locator.LiveHosts(ctx).Names, func(host string) bool { return host == k.Host })
	survey := k.Placement().Survey(ctx, k.Peers, api.SortedSet(others), live.Guest)

	ofGuest := rules.Of(ctx, k.Deps, plan.UUID, plan.With)
	ofGuest.Preferred = command.ShownHost(ctx, plan.Guest)
	best := func(now placement.Rules) placement.Choice { return survey.Choose(0, now) }
	choice := best(ofGuest)
	if choice.Host != "" && !command.IsPreview(ctx) {
		size := survey.Host(choice.Host).Fits[0].Resident()
		size.Name = plan.Guest
		size.UUID = plan.UUID
		claim := placement.Claim{Owner: plan.withdrawal().Owner, Guests: []placement.Resident{size}, Life: claimLife}
		choice = k.Placement().ConfirmChoice(ctx, k.Peers, survey, ofGuest, claim, best)
	}
	if choice.Host == "" {
		return choice, refuse.Unsupported("cannot migrate %s, because no host can take it: %s", plan.Guest, choice)
	}
	return choice, nil
}
