package ha

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// settings implements ha.set. Its arguments are its plan.
//
// Steps:
//  1. Finish locks the cluster's record, which it creates if necessary.
//  2. It stores the setting in that record.
//
// Commit point: the write of the record.
//
// After a crash: the record has either the old setting or the new one. A restarted daemon repeats Finish. After a restart of
// the host, the setting may have been changed elsewhere, so the executor only reports whether the requested one is in
// effect. The origin does the same while the executor is unavailable.
type settings struct{ deps.Deps }

type settingsRun = kind.Run[api.HASetArgs]

func (k settings) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.HASetArgs, api.HASetArgs]{
		Brief:     true,
		Plan:      k.plan,
		Explain:   k.explain,
		Action:    func(api.HASetArgs) string { return "change the HA settings" },
		Work:      kind.Direct(k.store),
		Judge:     k.judge,
		Unplanned: func(args api.HASetArgs) api.HASetArgs { return args },
		Result: func(_ context.Context, r *settingsRun) any {
			return api.HASetResult{NetworkFailover: *r.Plan.NetworkFailover}
		},
	})
}

func (k settings) plan(ctx context.Context, args api.HASetArgs) (command.Plan, error) {
	if args.NetworkFailover == nil {
		return command.Plan{}, refuse.BadRequest("no setting is specified")
	}
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil {
		return command.Plan{}, err
	}
	board, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return command.Plan{}, err
	}

	if board.Network && !*args.NetworkFailover {
		api.Warn(ctx, api.WarnProtection, "", "HA guests now stay on a host that has lost their network")
	}
	return command.Plan{Targets: []command.Target{command.GuestTarget("ha settings", "HA settings")}, Record: args}, nil
}

// store writes the settings to the cluster's record.
func (k settings) store(ctx context.Context, r *settingsRun) error {
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return r.Fail(ctx, err)
	}
	err = failoverstate.Update(ctx, k.Records(), r.Key, vgs, func(board *failoverstate.State) { board.Network = *r.Plan.NetworkFailover })
	if err != nil {
		return r.Fail(ctx, err)
	}
	return inEffect(r.Plan)
}

// inEffect ends a command whose settings are stored.
func inEffect(args api.HASetArgs) error {
	if *args.NetworkFailover {
		return kind.Done("network failover is on")
	}
	return kind.Done("network failover is off")
}

func (k settings) judge(ctx context.Context, r *settingsRun) error {
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil { // without them, the record would seem not to exist
		return err
	}
	board, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return err
	}

	if r.Plan.NetworkFailover == nil || board.Network != *r.Plan.NetworkFailover {
		return kind.Failed("%s failed before it had changed the HA settings; repeat the command", r.Executor)
	}
	return inEffect(r.Plan)
}
