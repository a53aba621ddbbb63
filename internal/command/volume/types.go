// Package volume implements the commands that create, resize, compact, flatten, copy, erase and delete volumes.
package volume

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/produce"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	marks := newMarkTimer()
	return []deps.Type{
		{Name: api.KindVolumeCreate, Access: deps.Members, Kind: deps.Typed(volumeCreate{d}), Recovery: deps.OnlyCreates},
		{
			Name: api.KindVolumeResize, Access: deps.Members, Kind: deps.Typed(volumeResize{d}),
			Recovery: deps.Recovery{Interrupted: Interrupted, Volume: Recover},
		},
		{
			Name: api.KindVolumeCompact, Access: deps.Members, Kind: deps.Typed(compactor{volumeCompact{d}}),
			Recovery: deps.Recovery{Interrupted: Interrupted, Volume: Recover, As: []string{api.KindVolumeRelocate}},
		},
		{
			Name: api.KindVolumeFlatten, Access: deps.Members, Kind: deps.Typed(volumeFlatten{d}),
			Recovery: deps.Recovery{Chain: RecoverPull},
		},
		{
			Name: api.KindVolumeCopy, Access: deps.Members, Kind: produce.Kind(d, volumeCopy{d}),
			Recovery: deps.NoRecovery("its destination is new or given up, and is tagged as incomplete until the end"),
		},
		{Name: api.KindVolumeTemplate, Access: deps.Members, Kind: deps.Direct(volumeTemplate{d}), Recovery: deps.OnlyMetadata},
		{Name: api.KindVolumeAssign, Access: deps.Members, Kind: deps.Direct(volumeAssign{d}), Recovery: deps.OnlyMetadata},
		{Name: api.KindVolumeErase, Access: deps.Members, Kind: deps.Typed(newErase(d, marks)), Recovery: deps.OnlyDestroys},
		{Name: api.KindVolumeDelete, Access: deps.Members, Kind: deps.Typed(newDelete(d, marks)), Recovery: deps.OnlyDestroys},
	}
}
