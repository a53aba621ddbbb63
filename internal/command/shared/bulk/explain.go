package bulk

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// Explain implements deps.Command.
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
