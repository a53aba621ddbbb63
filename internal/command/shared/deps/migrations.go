package deps

import (
	"context"

	"virtlvm/internal/engine/migration"
)

// Migrations ends the live migrations that leave this host. migration.Monitor describes the methods.
type Migrations interface {
	MigrationStage(uuid string) (migration.Stage, error)
	AbortMigration(ctx context.Context, uuid string) error
	UnblockMigration(ctx context.Context, uuid string)
	NeverSwitchedOver(ctx context.Context, uuid string) (bool, error)
	AbortsSeveralConnections(ctx context.Context, uuid string) (bool, error)
}
