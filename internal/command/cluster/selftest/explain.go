package selftest

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func (selftest) Explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(command.GuestObject(p.Guest, ""), api.PropertyState, "", "running on "+strings.Join(p.Hosts, ", ")+" in turn, then deleted")
	return nil
}
