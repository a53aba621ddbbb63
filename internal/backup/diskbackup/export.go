package diskbackup

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
)

// Export calls use with the verified and decrypted content of a chain of backups. A failed read ends the context of use, and is
// the result. Only the Files and Libvirt of the Job are used.
func (j Job) Export(ctx context.Context, from backupdir.Source, use func(context.Context, nbd.Export) error) error {
	return j.exportChain(ctx, from, use)
}
