package bulk

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Explain implements deps.Command.
func (k Batch) Explain(ctx context.Context, d *command.Description, p Plan) error {
	return k.ExplainWith(ctx, d, p, ha.Change{})
}

// ExplainWith is Explain for a command that also changes which hosts take guests.
func (k Batch) ExplainWith(ctx context.Context, d *command.Description, p Plan, change ha.Change) error {
	k.explainMemory(ctx, p)
	for _, m := range p.Moves {
		if !m.Planned() {
			continue
		}
		guest := command.GuestObject(m.Guest, m.UUID)
		d.Change(guest, api.PropertyState, command.StateOn(m.From), command.StateOn(m.To))
		if m.To != "" {
			change.Moves = append(change.Moves, ha.Move{Resident: m.resident(), From: m.From, To: m.To})
		}
	}
	if change.Moves != nil || change.Drained != "" {
		deps.ExplainProtection(ctx, k.Deps, change)
	}
	if p.Force && len(p.Moves) > 0 {
		d.Lose(command.Object{Name: "each guest that does not shut down in time"}, "whatever it has not written to its disks")
	}
	return nil
}
