package importer

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/provision"
)

func (guestImport) Explain(_ context.Context, d *command.Description, p provision.Plan) error {
	return p.Explain(d)
}
