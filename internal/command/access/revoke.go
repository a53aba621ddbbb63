package access

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/peer/hosts"
)

// recheckTimeout is how long a host has to close its consoles.
const recheckTimeout = 20 * time.Second

// revoke implements access.revoke.
type revoke struct{ base }

// revokePlan is the stored plan.
type revokePlan struct {
	api.AccessRevokeArgs
	// Revoked are the grants that it has found. One that another host adds meanwhile is removed too.
	Revoked []api.Grant `json:"revoked"`
}

func (p revokePlan) concerns(g api.Grant) bool {
	return g.Group == p.Group && (p.Tag == "" || g.Tag == p.Tag)
}

// subject completes a sentence about a grant that does not exist.
func (p revokePlan) subject() string {
	if p.Tag == "" {
		return "group " + p.Group + " has no grant"
	}
	return "group " + p.Group + " has no grant for the tag " + p.Tag
}

func (revoke) Place(context.Context, api.AccessRevokeArgs) (string, error) { return "", nil }

// Plan implements deps.Command. The group need not exist any more.
func (k revoke) Plan(ctx context.Context, args api.AccessRevokeArgs) (command.Plan, error) {
	if args.Group == "" {
		return command.Plan{}, deps.BadRequest("no group is specified")
	}
	all, err := k.read(ctx)
	if err != nil {
		return command.Plan{}, err
	}

	plan := revokePlan{AccessRevokeArgs: args}
	plan.Revoked = slices.DeleteFunc(all, func(g api.Grant) bool { return !plan.concerns(g) })
	if len(plan.Revoked) == 0 {
		return command.Plan{}, api.Errorf(api.KindNotFound, "%s; see 'virtlvm access list'", plan.subject())
	}
	return command.Plan{Targets: targets(args.Group), Record: plan}, nil
}

// Explain implements deps.Command.
func (revoke) Explain(_ context.Context, d *command.Description, plan revokePlan) error {
	for _, g := range plan.Revoked {
		d.Change(objectOf(g), "role", g.Role, "")
	}
	return nil
}

func (k revoke) Finish(ctx context.Context, cmd command.Command, plan revokePlan, _ command.Status) (command.Verdict, error) {
	err := k.update(ctx, cmd.Key, func(all []api.Grant) []api.Grant { return slices.DeleteFunc(all, plan.concerns) })
	if deps.Retryable(ctx, err) && cmd.Cancelled == "" {
		return command.Verdict{}, err
	}
	if err != nil {
		return k.Conclude(ctx, cmd.Key, deps.NotDone("cannot revoke the access of group %s: %v", plan.Group, err))
	}
	k.closeConsoles(ctx)
	return k.Conclude(ctx, cmd.Key, plan.success())
}

func (p revokePlan) success() command.Verdict { return deps.Done("%s any more", p.subject()) }

// closeConsoles names the hosts that may still have one open, and those that are down.
func (k revoke) closeConsoles(ctx context.Context) {
	group := hosts.All(ctx, k.Engine, k.Host).Within(recheckTimeout)
	_, missing := hosts.Ask(ctx, group, k.Peers, access.CallRecheck, k.Consoles.Recheck, api.None{})
	for _, silent := range missing.Except(hosts.Down) {
		api.Warn(ctx, api.WarnNotChecked, silent.Host, "a console that is open on %s may last another minute: %v", silent.Host, silent.Err)
	}
	if len(group.Down) > 0 {
		api.Warn(ctx, api.WarnOther, "", "these hosts are down, and apply the revocation when they return: %s", strings.Join(group.Down, ", "))
	}
}

// Investigate implements deps.Command.
func (k revoke) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var plan revokePlan
	if err := deps.DecodeArgs(cmd.Args, &plan.AccessRevokeArgs); err != nil {
		return command.Verdict{}, err
	}
	all, err := k.read(ctx)
	if err != nil {
		return command.Verdict{}, err
	}
	if slices.ContainsFunc(all, plan.concerns) {
		return deps.NotDone("%s failed before it had removed the grant; repeat the command", cmd.Executor), nil
	}
	return plan.success(), nil
}

func (revoke) Result(_ context.Context, _ command.Command, plan revokePlan) any {
	return api.AccessRevokeResult{Revoked: plan.Revoked}
}
