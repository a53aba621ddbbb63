package ha

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// disable is ha.disable.
type disable struct{ membership.Base }

func (k disable) Place(ctx context.Context, a api.RegisterArgs) (string, error) {
	return k.RecordHolder(ctx, a.Guest), nil
}

func (k disable) Plan(ctx context.Context, a api.RegisterArgs) (command.Plan, error) {
	e, p, err := k.FindReadable(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if e.Guest.HA != nil {
		api.Warn(ctx, api.WarnProtection, "", "guest %s stays down if its host fails", e.Name)
	}
	return p.Encode()
}

func (k disable) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	return k.Perform(ctx, c, "disable automatic restart of "+p.Guest, deps.Done("guest %s is not restarted automatically", p.Guest), func() error {
		return k.Registry.Change(ctx, p.UUID, func(g *registration.Guest) error {
			g.HA, g.Run.Attempts = nil, nil
			return nil
		})
	})
}

func (k disable) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.InvestigateRecord(ctx, c, func(e registration.Entry, registered bool, _ membership.Plan) bool {
		return registered && e.Guest.HA == nil
	})
}
