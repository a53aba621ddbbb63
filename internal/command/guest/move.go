package guest

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/guest/migrate/withvolumes"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/volume/move"
)

// MoveTypes declares "guest move". It shares its mechanism with "volume move", in package volume/move, where
// guest_move.go selects the protocol for a request. With --to-host, package guest/migrate does the work, or
// guest/migrate/withvolumes if the migration also copies disks.
func MoveTypes(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestMove, Access: deps.Members, Kind: move.GuestKind(d),
			Recovery: deps.Recovery{
				Interrupted: withvolumes.Interrupted, Volume: withvolumes.Recover,
				As: []string{api.KindVolumeMove, api.KindGuestMigrate},
			},
			Redefines: true, Locks: deps.ChangesContent,
		},
	}
}
