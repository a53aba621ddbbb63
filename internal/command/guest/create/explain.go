package create

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/provision"
)

func (guestCreate) Explain(_ context.Context, d *command.Description, p provision.Plan) error {
	return p.Explain(d)
}
