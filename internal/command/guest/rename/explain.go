package rename

import (
	"context"

	"virtlvm/internal/command"
)

func (renamer) Explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(command.GuestObject(p.From, p.UUID), "name", p.From, p.To)
	return nil
}
