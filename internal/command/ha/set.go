package ha

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/departure"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// settings is ha.set. Its arguments are its plan.
type settings struct{ deps.Deps }

func (settings) Place(context.Context, api.HASetArgs) (string, error) { return "", nil }

func (k settings) Plan(ctx context.Context, a api.HASetArgs) (command.Plan, error) {
	if a.NetworkFailover == nil {
		return command.Plan{}, deps.BadRequest("no setting is specified")
	}
	if _, err := k.OpenVGs(ctx); err != nil {
		return command.Plan{}, err
	}
	b, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Plan{}, err
	}
	if b.Network && !*a.NetworkFailover {
		api.Warn(ctx, api.WarnProtection, "", "protected guests now stay on a host that has lost their network")
	}
	live, unread := k.Engine.LiveHosts(ctx)
	tolerate.Warn(ctx, "check the releases of the other hosts", unread)
	for _, host := range live {
		if *a.NetworkFailover && api.Outdated(k.Require(ctx, api.FeatureFailover, host)) {
			api.Warn(ctx, api.WarnOutdated, host, "virtlvm on %s neither gives up nor takes guests that have lost their network; upgrade it", host)
		}
	}
	return command.Plan{Targets: []command.Target{deps.GuestTarget("ha settings", "HA settings")}, Record: a}, nil
}

func (k settings) Finish(ctx context.Context, c command.Command, a api.HASetArgs, _ command.Status) (command.Verdict, error) {
	if c.Rebooted { // it may have been changed on another host since
		v, err := k.Investigate(ctx, c)
		if err != nil {
			return v, err
		}
		return k.Conclude(ctx, c.Key, v)
	}
	vgs, err := k.OpenVGs(ctx)
	if err == nil {
		err = departure.Update(ctx, k.Records(), c.Key, vgs, func(b *departure.Board) { b.Network = *a.NetworkFailover })
	}
	switch {
	case deps.Retryable(ctx, err) && c.Cancelled == "":
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot change the HA settings: %v", err))
	}
	return k.Conclude(ctx, c.Key, inEffect(a))
}

func inEffect(a api.HASetArgs) command.Verdict {
	return deps.Done("network failover is %s", map[bool]string{true: "on", false: "off"}[*a.NetworkFailover])
}

func (k settings) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var a api.HASetArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	b, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Verdict{}, err
	}
	if a.NetworkFailover == nil || b.Network != *a.NetworkFailover {
		return deps.NotDone("%s failed before it had changed the HA settings; repeat the command", c.Executor), nil
	}
	return inEffect(a), nil
}

func (settings) Result(_ context.Context, _ command.Command, a api.HASetArgs) any {
	return api.HASetResult{NetworkFailover: *a.NetworkFailover}
}
