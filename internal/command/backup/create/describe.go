package create

import (
	"context"

	"virtlvm/internal/command"
)

// Explain implements deps.Command.
func (backupCreate) Explain(_ context.Context, d *command.Description, p createPlan) error {
	kind := "incremental if possible"
	if p.Full {
		kind = "full"
	}
	if p.Compress {
		kind += ", compressed"
	}
	d.Change(command.GuestObject(p.Guest, p.UUID), "backup in "+p.Path, "", kind)
	return nil
}
