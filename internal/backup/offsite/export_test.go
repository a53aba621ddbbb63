package offsite

import (
	"context"

	"virtlvm/internal/backup/backupdir"
)

// The tests divide images into parts of one chunk.
func init() { partSize = chunkSize }

// Complete is what Origin.Read does in a session of its own.
func (r *Reader) Complete(ctx context.Context, s *backupdir.Source) error { return r.complete(ctx, s) }
