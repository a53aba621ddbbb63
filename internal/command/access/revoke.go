package access

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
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

func (k revoke) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.AccessRevokeArgs, revokePlan]{
		Plan:      k.plan,
		Explain:   k.explain,
		Action:    func(plan revokePlan) string { return "revoke the access of group " + plan.Group },
		Work:      kind.Direct(k.remove),
		Judge:     k.judge,
		Unplanned: func(args api.AccessRevokeArgs) revokePlan { return revokePlan{AccessRevokeArgs: args} },
		Result: func(_ context.Context, r *kind.Run[revokePlan]) any {
			return api.AccessRevokeResult{Revoked: r.Plan.Revoked}
		},
	})
}

// plan accepts a group that no longer exists.
func (k revoke) plan(ctx context.Context, args api.AccessRevokeArgs) (command.Plan, error) {
	if args.Group == "" {
		return command.Plan{}, refuse.BadRequest("no group is specified")
	}
	all, err := k.read(ctx)
	if err != nil {
		return command.Plan{}, err
	}

	plan := revokePlan{AccessRevokeArgs: args}
	plan.Revoked = slices.DeleteFunc(all, func(g api.Grant) bool { return !plan.concerns(g) })
	if len(plan.Revoked) == 0 {
		return command.Plan{}, api.Errorf(api.KindNotFound, "%s; see %s", plan.subject(), api.Advise("virtlvm access list"))
	}
	return command.Plan{Targets: targets(args.Group), Record: plan}, nil
}

func (k revoke) explain(ctx context.Context, d *command.Description, plan revokePlan) error {
	for _, g := range plan.Revoked {
		d.Change(objectOf(g), "role", g.Role, "")
	}
	warnOfDownHosts(ctx, hosts.All(ctx, k.Engine, k.Host))
	return nil
}

func (k revoke) remove(ctx context.Context, r *kind.Run[revokePlan]) error {
	err := k.update(ctx, r.Key, func(all []api.Grant) []api.Grant { return slices.DeleteFunc(all, r.Plan.concerns) })
	if err != nil {
		return r.Fail(ctx, err)
	}
	k.closeConsoles(ctx)
	return r.Plan.success()
}

func (p revokePlan) success() error { return kind.Done("%s any more", p.subject()) }

// closeConsoles names the hosts that may still have one open, and those that are down.
func (k revoke) closeConsoles(ctx context.Context) {
	group := hosts.All(ctx, k.Engine, k.Host).Within(recheckTimeout)
	_, missing := hosts.Ask(ctx, group, k.Peers, access.CallRecheck, k.Consoles.Recheck, api.None{})
	for _, silent := range missing.Except(hosts.Down) {
		api.Warn(ctx, api.WarnNotChecked, silent.Host, "a console that is open on %s may last another minute: %v", silent.Host, silent.Err)
	}
	warnOfDownHosts(ctx, group)
}

func warnOfDownHosts(ctx context.Context, group hosts.Group) {
	if len(group.Down) > 0 {
		api.Warn(ctx, api.WarnOther, "", "these hosts are down, and apply the revocation when they return: %s",
			strings.Join(group.Down, ", "))
	}
}

func (k revoke) judge(ctx context.Context, r *kind.Run[revokePlan]) error {
	all, err := k.read(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, r.Plan.concerns) {
		return kind.Failed("%s failed before it had removed the grant; repeat the command", r.Executor)
	}
	return r.Plan.success()
}
