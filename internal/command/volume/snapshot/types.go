// Package snapshot implements volume.snapshot, which copies a volume as it is at one instant, and its variant volume.export.
// The snapshots of a whole guest are in package command/snapshot.
package snapshot

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindVolumeSnapshot, Access: deps.Members, Kind: volumeSnapshot{d}.declare(), Recovery: deps.OnlyCreates,
			Outdated: deps.WarnsOfOutdated,
			Locks:    deps.KeepsContent,
		},
		{
			Name: api.KindVolumeExport, Access: deps.Members, Kind: volumeExport{volumeSnapshot{d}}.declare(), Recovery: deps.OnlyCreates,
			Outdated: deps.WarnsOfOutdated,
			Locks:    deps.KeepsContent,
		},
	}
}
