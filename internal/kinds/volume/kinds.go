// Package volume implements the commands that create, resize, compact, flatten, copy, erase and delete volumes.
package volume

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
)

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	marks := newMarks()
	return map[string]command.Kind{
		api.KindVolumeCreate:   kit.Typed(volumeCreate{d}),
		api.KindVolumeResize:   kit.Typed(volumeResize{d}),
		api.KindVolumeCompact:  kit.Typed(volumeCompact{d}),
		api.KindVolumeFlatten:  kit.Typed(volumeFlatten{d}),
		api.KindVolumeCopy:     kit.Typed(volumeCopy{d}),
		api.KindVolumeTemplate: kit.Typed(volumeTemplate{d}),
		api.KindVolumeErase:    kit.Typed(volumeErase{d, false, marks}),
		api.KindVolumeDelete:   kit.Typed(volumeErase{d, true, marks}),
	}
}
