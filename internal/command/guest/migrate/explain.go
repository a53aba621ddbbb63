package migrate

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// Explain implements deps.Command.
func (Migration) Explain(ctx context.Context, d *command.Description, plan MigrationPlan) error {
	plan.Explain(ctx, d)
	return nil
}

// Explain adds the change of host to a description.
func (p MigrationPlan) Explain(ctx context.Context, d *command.Description) {
	guest := command.GuestObject(p.Guest, p.UUID)
	if p.Offline {
		d.Change(guest, api.PropertyState, "shut off on "+p.From, "shut off on "+p.To)
	} else {
		d.Change(guest, api.PropertyState, command.StateOn(p.From), command.StateOn(p.To))
	}

	_, warnings := api.SplitWarnings(p.Warnings, nil)
	for _, warning := range warnings {
		api.Warn(ctx, api.WarnState, p.To, "%s", warning.Message)
	}
}
