package bulk

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/command"
)

// Explain lists the moves of a plan.
func (k Batch) Explain(ctx context.Context, d *command.Description, p Plan) error {
	k.explainMemory(ctx, p)
	for _, m := range p.Moves {
		if !m.Planned() {
			continue
		}
		guest := command.GuestObject(m.Guest, m.UUID)
		d.Change(guest, api.PropertyState, command.StateOn(m.From), command.StateOn(m.To))
	}
	if p.Force && len(p.Moves) > 0 {
		d.Lose(command.Object{Name: "each guest that does not shut down in time"}, "whatever it has not written to its disks")
	}
	return nil
}

// WarnOfUnprotected warns of the HA guests that the moves of a plan, and a further change, would leave unprotected.
func (k Batch) WarnOfUnprotected(ctx context.Context, p Plan, change ha.Change) {
	for _, m := range p.Moves {
		if m.To != "" {
			change.Moves = append(change.Moves, ha.Move{Resident: m.resident(), From: m.From, To: m.To})
		}
	}
	if change.Moves != nil || change.Drained != "" {
		k.Restarts().WarnOfUnprotected(ctx, change)
	}
}
