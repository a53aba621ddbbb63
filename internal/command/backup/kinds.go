// Package backup implements the commands that copy a disk as it is at one instant.
package backup

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindBackupCreate:   deps.Typed(backupCreate{d}),
		api.KindVolumeSnapshot: deps.Typed(volumeSnapshot{d}),
		api.KindVolumeExport:   deps.Typed(volumeExport{volumeSnapshot{d}}),
	}
}
