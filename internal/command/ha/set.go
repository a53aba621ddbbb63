package ha

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/departure"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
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

func (settings) Place(context.Context, api.HASetArgs) (string, error) { return "", nil }

func (k settings) Plan(ctx context.Context, args api.HASetArgs) (command.Plan, error) {
	if args.NetworkFailover == nil {
		return command.Plan{}, deps.BadRequest("no setting is specified")
	}
	if _, err := k.OpenVGs(ctx); err != nil {
		return command.Plan{}, err
	}
	board, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Plan{}, err
	}

	if board.Network && !*args.NetworkFailover {
		api.Warn(ctx, api.WarnProtection, "", "HA guests now stay on a host that has lost their network")
	}
	return command.Plan{Targets: []command.Target{deps.GuestTarget("ha settings", "HA settings")}, Record: args}, nil
}

func (k settings) Finish(ctx context.Context, cmd command.Command, args api.HASetArgs, _ command.Status) (command.Verdict, error) {
	err := k.store(ctx, cmd.Key, args)
	if deps.Retryable(ctx, err) && cmd.Cancelled == "" {
		return command.Verdict{}, err
	}
	if err != nil {
		return k.Conclude(ctx, cmd.Key, deps.NotDone("cannot change the HA settings: %v", err))
	}
	return k.Conclude(ctx, cmd.Key, inEffect(args))
}

// store writes the settings to the cluster's record, for the command with a key.
func (k settings) store(ctx context.Context, key string, args api.HASetArgs) error {
	vgs, err := k.OpenVGs(ctx)
	if err != nil {
		return err
	}
	return departure.Update(ctx, k.Records(), key, vgs, func(board *departure.Board) { board.Network = *args.NetworkFailover })
}

// inEffect returns the verdict on a command whose settings are stored.
func inEffect(args api.HASetArgs) command.Verdict {
	state := "off"
	if *args.NetworkFailover {
		state = "on"
	}
	return deps.Done("network failover is %s", state)
}

func (k settings) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var args api.HASetArgs
	if err := deps.DecodeArgs(cmd.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	if _, err := k.OpenVGs(ctx); err != nil { // without them, the record would seem not to exist
		return command.Verdict{}, err
	}
	board, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Verdict{}, err
	}

	if args.NetworkFailover == nil || board.Network != *args.NetworkFailover {
		return deps.NotDone("%s failed before it had changed the HA settings; repeat the command", cmd.Executor), nil
	}
	return inEffect(args), nil
}

func (settings) Result(_ context.Context, _ command.Command, args api.HASetArgs) any {
	return api.HASetResult{NetworkFailover: *args.NetworkFailover}
}
