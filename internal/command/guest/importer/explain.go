package importer

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/provision"
)

func (k guestImport) Explain(ctx context.Context, d *command.Description, p provision.Plan) error {
	return k.ExplainPlan(ctx, d, p)
}
