// Package backup implements the commands that copy a disk as it is at one instant.
package backup

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupCreate, Access: deps.Members, Kind: deps.Typed(backupCreate{d}),
			Recovery: deps.NoRecovery("a backup exists only with its manifest, and a lost dirty bitmap makes the next one full"),
		},
		{Name: api.KindVolumeSnapshot, Access: deps.Members, Kind: deps.Typed(volumeSnapshot{d}), Recovery: deps.OnlyCreates},
		{Name: api.KindVolumeExport, Access: deps.Members, Kind: deps.Typed(volumeExport{volumeSnapshot{d}}), Recovery: deps.OnlyCreates},
	}
}
