// Package move implements the commands that move disks to another VG, directory, pool or host.
package move

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
)

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindVolumeMove: kit.Typed(volumeMove{mover{d}}),
		api.KindGuestMove:  kit.Typed(guestMove{mover{d}}),
	}
}

// PeerRoutes returns the requests that a move on another host sends to this one.
func PeerRoutes(d kit.Deps) []api.PeerRoute {
	return []api.PeerRoute{
		api.NewPeerRoute(api.RoutePeerRedefine, mover{d}.redefine),
		api.NewPeerRoute(api.RoutePeerRedefineFile, mover{d}.redefine),
		api.NewPeerRoute(api.RoutePeerFileUses, mover{d}.answerFileUses),
	}
}
