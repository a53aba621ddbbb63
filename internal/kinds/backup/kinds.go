// Package backup implements the commands that copy a disk as it is at one instant.
package backup

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
)

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindBackupCreate:   kit.Typed(backupCreate{d}),
		api.KindVolumeSnapshot: kit.Typed(volumeSnapshot{d}),
		api.KindVolumeExport:   kit.Typed(volumeExport{volumeSnapshot{d}}),
	}
}
