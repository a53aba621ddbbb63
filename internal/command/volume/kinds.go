// Package volume implements the commands that create, resize, compact, flatten, copy, erase and delete volumes.
package volume

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/produce"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	marks := newMarks()
	return []deps.Type{
		{Name: api.KindVolumeCreate, Access: deps.Members, Kind: deps.Typed(volumeCreate{d})},
		{Name: api.KindVolumeResize, Access: deps.Members, Kind: deps.Typed(volumeResize{d})},
		{Name: api.KindVolumeCompact, Access: deps.Members, Kind: deps.Typed(compactor{volumeCompact{d}})},
		{Name: api.KindVolumeFlatten, Access: deps.Members, Kind: deps.Typed(volumeFlatten{d})},
		{Name: api.KindVolumeCopy, Access: deps.Members, Kind: produce.Kind(d, volumeCopy{d})},
		{Name: api.KindVolumeTemplate, Access: deps.Members, Kind: deps.Direct(volumeTemplate{d})},
		{Name: api.KindVolumeErase, Access: deps.Members, Kind: deps.Typed(volumeErase{d, false, marks})},
		{Name: api.KindVolumeDelete, Access: deps.Members, Kind: deps.Typed(volumeErase{d, true, marks})},
	}
}
