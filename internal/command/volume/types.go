// Package volume implements the commands that create, resize, compact, flatten, copy, erase, delete and prune volumes.
package volume

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/sequence"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	marks := newMarkTimer()
	return []deps.Type{
		{Name: api.KindVolumeCreate, Access: deps.Members, Kind: volumeCreate{d}.declare(), Recovery: deps.OnlyCreates},
		{
			Name: api.KindVolumeResize, Access: deps.Members, Kind: volumeResize{d}.declare(),
			Recovery: deps.Recovery{Interrupted: Interrupted, Volume: Recover}, Outdated: deps.RefusesOutdated,
			Locks: deps.ChangesContent,
		},
		{
			Name: api.KindVolumeCompact, Access: deps.Members, Kind: compactor{volumeCompact{d}}.declare(),
			Recovery:  deps.Recovery{Interrupted: Interrupted, Volume: Recover, As: []string{api.KindVolumeRelocate}},
			Outdated:  deps.RefusesOutdated,
			Redefines: true, Locks: deps.KeepsContent,
		},
		{
			Name: api.KindVolumeFlatten, Access: deps.Members, Kind: volumeFlatten{d}.declare(),
			Recovery: deps.Recovery{Chain: RecoverPull}, Outdated: deps.WarnsOfOutdated,
			Redefines: true, Locks: deps.KeepsContent,
		},
		{
			Name: api.KindVolumeCopy, Access: deps.Members, Kind: newvolumes.Kind(d, volumeCopy{d}),
			Recovery: deps.NoRecovery("its destination is new or given up, and is tagged as incomplete until the end"),
			Outdated: deps.WarnsOfOutdated,
			Locks:    deps.ChangesContent,
		},
		{
			Name: api.KindVolumeTemplate, Access: deps.Members, Kind: volumeTemplate{d}.declare(), Recovery: deps.OnlyMetadata,
			Outdated: deps.WarnsOfOutdated,
		},
		{
			Name: api.KindVolumeAssign, Access: deps.Members, Kind: volumeAssign{d}.declare(), Recovery: deps.OnlyMetadata,
			Outdated: deps.WarnsOfOutdated,
		},
		{
			Name: api.KindVolumeErase, Access: deps.Members, Kind: declareErase(d, marks), Recovery: deps.OnlyDestroys,
			Outdated: deps.WarnsOfOutdated,
			Locks:    deps.ChangesContent,
		},
		{
			Name: api.KindVolumeDelete, Access: deps.Members, Kind: declareDelete(d, marks), Recovery: deps.OnlyDestroys,
			Outdated: deps.DisposesOfOutdated,
			Locks:    deps.ChangesContent,
		},
		{
			Name: api.KindVolumePrune, Access: deps.Members, Kind: volumePrune{sequence.Runner{Deps: d}}.declare(),
			Recovery: deps.OnlyDestroys,
		},
	}
}
