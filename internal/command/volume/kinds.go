// Package volume implements the commands that create, resize, compact, flatten, copy, erase and delete volumes.
package volume

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/produce"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	marks := newMarks()
	return map[string]command.Kind{
		api.KindVolumeCreate:   deps.Typed(volumeCreate{d}),
		api.KindVolumeResize:   deps.Typed(volumeResize{d}),
		api.KindVolumeCompact:  deps.Typed(compactor{volumeCompact{d}}),
		api.KindVolumeFlatten:  deps.Typed(volumeFlatten{d}),
		api.KindVolumeCopy:     produce.Kind(d, volumeCopy{d}),
		api.KindVolumeTemplate: deps.Typed(volumeTemplate{d}),
		api.KindVolumeErase:    deps.Typed(volumeErase{d, false, marks}),
		api.KindVolumeDelete:   deps.Typed(volumeErase{d, true, marks}),
	}
}
