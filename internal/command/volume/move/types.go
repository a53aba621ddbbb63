// Package move implements the commands that move disks to another VG, directory, pool or host.
package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindVolumeMove, Access: deps.Members, Kind: deps.Typed(volumeMove{mover{d}}),
			Recovery: deps.Recovery{Intent: Recover},
		},
		{
			Name: api.KindVolumeRelocate, Access: deps.Members, Kind: deps.Typed(volumeRelocate{mover{d}}),
			Recovery: deps.RecoveredAs(api.KindVolumeMove),
		},
	}
}

// GuestKind returns the implementation of guest.move, which package guest declares.
func GuestKind(d deps.Deps) command.Kind { return deps.Typed(guestMove{mover{d}}) }

// The calls of a move.
var (
	callRedefine     = api.PeerCall[api.RedefineRequest, api.RedefineAnswer]{Path: "/v1/peer/redefine", Feature: api.FeatureThin}
	callRedefineFile = api.PeerCall[api.RedefineFileRequest, api.RedefineAnswer]{Path: "/v1/peer/redefine-file", Feature: api.FeatureThin}
	callFileUses     = api.PeerCall[api.FileIdentity, []api.VolumeUse]{Path: "/v1/peer/file-uses", Feature: api.FeatureThin}
)

// PeerRoutes returns the requests that a move on another host sends to this one.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{
		callRedefine.Handle(func(ctx context.Context, peer string, q api.RedefineRequest) (api.RedefineAnswer, error) {
			return mover{d}.answerRedefine(ctx, peer, api.RedefineFileRequest{RedefineRequest: q})
		}),
		callRedefineFile.Handle(mover{d}.answerRedefine),
		callFileUses.Handle(mover{d}.answerFileUses),
	}
}
