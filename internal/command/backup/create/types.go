// Package create implements backup.create, which backs up a running or stopped guest to a directory. Yield interrupts its
// scheduled commands, and the tests of backups, in favour of a guest.
package create

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupCreate, Access: deps.Members, Kind: backupCreate{d}.declare(),
			Recovery: deps.NoRecovery("a backup exists only with its manifest, and the next one does without a lost dirty bitmap"),
		},
	}
}
