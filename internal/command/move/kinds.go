// Package move implements the commands that move disks to another VG, directory, pool or host.
package move

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindVolumeMove:     deps.Typed(volumeMove{mover{d}}),
		api.KindVolumeRelocate: deps.Typed(relocator{mover{d}}),
		api.KindGuestMove:      deps.Typed(guestMove{mover{d}}),
	}
}

// PeerRoutes returns the requests that a move on another host sends to this one.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{
		api.NewPeerRoute(api.RoutePeerRedefine, mover{d}.redefine),
		api.NewPeerRoute(api.RoutePeerRedefineFile, mover{d}.redefine),
		api.NewPeerRoute(api.RoutePeerFileUses, mover{d}.answerFileUses),
	}
}
