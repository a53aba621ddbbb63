// Package move implements the commands that move disks to another VG, directory, pool or host.
//
// The commands begin in volume_move.go, volume_relocate.go and guest_move.go. Each builds a movePlan, which the type
// mover executes. The protocols are described at the top of these files:
//
//   - live.go: the disks of a running guest
//   - offline.go: disks that no guest is using
//   - relocation.go: backing images, snapshot layers and records
//   - source_file.go: disks that move from or to a file
//   - source_device.go: disks that move from a block device
//   - guest_stages.go: a guest.move that consists of several commands
//   - recover.go: the recovery by another host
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
			Name: api.KindVolumeMove, Access: deps.Members, Kind: volumeMove{mover{d}}.declare(),
			Recovery: deps.Recovery{Intent: Recover}, Outdated: deps.RefusesOutdated,
			Redefines: true, Locks: deps.ChangesContent,
		},
		{
			Name: api.KindVolumeRelocate, Access: deps.Members, Kind: volumeRelocate{mover{d}}.declare(),
			Recovery:  deps.RecoveredAs(api.KindVolumeMove),
			Redefines: true, Locks: deps.KeepsContent,
		},
	}
}

// GuestKind returns the implementation of guest.move, which package guest declares.
func GuestKind(d deps.Deps) command.Kind { return guestMove{mover{d}}.declare() }

// The peer calls of a move.
var (
	callRedefine     = api.PeerCall[api.RedefineRequest, api.RedefineAnswer]{Path: "/v1/peer/redefine"}
	callRedefineFile = api.PeerCall[api.RedefineFileRequest, api.RedefineAnswer]{Path: "/v1/peer/redefine-file"}
	callFileUses     = api.PeerCall[api.FileIdentity, []api.VolumeUse]{Path: "/v1/peer/file-uses"}
	callDeviceUses   = api.PeerCall[api.DeviceQuery, api.DeviceAnswer]{Path: "/v1/peer/device-uses"}
)

// PeerRoutes returns the requests that a move on another host sends to this one.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{
		callRedefine.Handle(func(ctx context.Context, peer string, req api.RedefineRequest) (api.RedefineAnswer, error) {
			return mover{d}.answerRedefine(ctx, peer, api.RedefineFileRequest{RedefineRequest: req})
		}),
		callRedefineFile.Handle(mover{d}.answerRedefine),
		callFileUses.Handle(mover{d}.answerFileUses),
		callDeviceUses.Handle(mover{d}.answerDeviceUses),
	}
}
