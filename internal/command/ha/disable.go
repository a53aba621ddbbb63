package ha

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/membership"
)

// disable implements ha.disable. It follows the protocol of enable, but removes the policy from the guest's record.
type disable struct{ membership.Base }

func (k disable) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.RegisterArgs, membership.Plan]{
		Brief:    true,
		Place:    k.place,
		Plan:     k.plan,
		Explain:  k.explain,
		Action:   func(plan membership.Plan) string { return "disable automatic restart of " + plan.Guest },
		Work:     kind.Direct(k.finish),
		Judge:    k.judge,
		Evidence: membership.Evidence[api.RegisterArgs],
		Result:   membership.Result,
	})
}

func (k disable) place(ctx context.Context, args api.RegisterArgs) (string, error) {
	return k.RecordHolder(ctx, args.Guest), nil
}

func (k disable) plan(ctx context.Context, args api.RegisterArgs) (command.Plan, error) {
	entry, err := k.FindReadable(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if entry.Guest.HA != nil {
		api.Warn(ctx, api.WarnProtection, "", "guest %s stays down if its host fails", entry.Name)
		warnOfEndingRules(ctx, entry)
	}
	return membership.PlanFor(entry).CommandPlan(), nil
}

// warnOfEndingRules names the placement rules that only ha.enable has set, and which therefore end with it.
func warnOfEndingRules(ctx context.Context, entry registration.Entry) {
	before := entry.Rules()
	after := entry.Guest.LastingRules()
	var options api.Options
	if len(before.Hosts) != len(after.Hosts) {
		options = append(options, "--hosts", strings.Join(before.Hosts, ","))
	}
	if before.Apart != after.Apart {
		options = append(options, "--apart", before.Apart)
	}
	if len(options) > 0 {
		api.Warn(ctx, api.WarnPlacement, "", "the placement rules from 'ha enable' end too; to keep them, run %s",
			api.Advise("virtlvm guest set %s %s", entry.Name, options))
	}
}

func (k disable) finish(ctx context.Context, r *membership.Run) error {
	err := changeRegistration(ctx, k.Deps, r.Plan.UUID, func(guest *registration.Guest) error {
		guest.SetPolicy(nil)
		guest.Run.Attempts = nil
		return nil
	})
	if err != nil {
		return r.Fail(ctx, err)
	}
	return kind.Done("guest %s is not restarted automatically", r.Plan.Guest)
}

func (k disable) judge(ctx context.Context, r *membership.Run) error {
	return k.JudgeByRecord(ctx, r, func(entry registration.Entry) bool { return entry.Guest != nil && entry.Guest.HA == nil })
}
