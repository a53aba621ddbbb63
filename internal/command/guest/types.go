// Package guest implements the commands "guest ..." that need no package of their own.
package guest

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/sequence"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	locator := locate.Locator{Deps: d}
	steps := sequence.Runner{Deps: d}
	return []deps.Type{
		{Name: api.KindGuestStart, Access: deps.Members, Preempts: true, Kind: start{locator}.declare(), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestStop, Access: deps.Members, Kind: stop{locator}.declare(), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestReboot, Access: deps.Members, Preempts: true, Kind: reboot{locator}.declare(), Recovery: deps.OnlyRunState},
		{
			Name: api.KindGuestPause, Access: deps.Members, Preempts: true, Kind: pause{powerSwitch{d}}.declare(),
			Recovery: deps.OnlyRunState,
		},
		{Name: api.KindGuestResume, Access: deps.Members, Kind: resume{powerSwitch{d}}.declare(), Recovery: deps.OnlyRunState},
		{
			Name: api.KindGuestAttach, Access: deps.Members, Kind: guestAttach{d}.declare(), Recovery: deps.OnlyMetadata,
			Outdated:  deps.WarnsOfOutdated,
			Redefines: true,
		},
		{
			Name: api.KindGuestAddDisk, Access: deps.Members, Kind: addDisk{steps}.declare(), Recovery: deps.OnlyCreates,
			Redefines: true,
		},
		{
			Name: api.KindGuestInsert, Access: deps.Members, Kind: insert{steps}.declare(), Recovery: deps.OnlyCreates,
			Redefines: true,
		},
		{
			Name: api.KindGuestDetach, Access: deps.Members, Kind: guestDetach{d}.declare(), Recovery: deps.OnlyMetadata,
			Redefines: true,
		},
	}
}

// PeerRoutes returns the requests that other hosts send about a guest.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{addressRoute(d), cancelStartsRoute(stop{locate.Locator{Deps: d}}), callDrive.Handle(guestAttach{d}.planDrive)}
}
