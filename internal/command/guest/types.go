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
	c := locate.Locator{Deps: d}
	return []deps.Type{
		{Name: api.KindGuestStart, Access: deps.Members, Preempts: true, Kind: deps.Typed(start{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestStop, Access: deps.Members, Kind: deps.Typed(stop{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestReboot, Access: deps.Members, Preempts: true, Kind: deps.Typed(reboot{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestPause, Access: deps.Members, Preempts: true, Kind: deps.Direct(pause{powerSwitch{d}}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestResume, Access: deps.Members, Kind: deps.Direct(resume{powerSwitch{d}}), Recovery: deps.OnlyRunState},
		{
			Name: api.KindGuestAttach, Access: deps.Members, Kind: deps.Stepwise(guestAttach{d}), Recovery: deps.OnlyMetadata,
			Outdated: deps.WarnsOfOutdated,
		},
		{
			Name: api.KindGuestAddDisk, Access: deps.Members, Kind: deps.Typed(addDisk{sequence.New[addDiskPlan](d)}),
			Recovery: deps.OnlyCreates,
		},
		{Name: api.KindGuestInsert, Access: deps.Members, Kind: deps.Typed(insert{sequence.New[insertPlan](d)}), Recovery: deps.OnlyCreates},
		{Name: api.KindGuestDetach, Access: deps.Members, Kind: deps.Stepwise(guestDetach{d}), Recovery: deps.OnlyMetadata},
	}
}

// PeerRoutes returns the requests that other hosts send about a guest.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{addressRoute(d), cancelStartsRoute(stop{locate.Locator{Deps: d}}), callDrive.Handle(guestAttach{d}.planDrive)}
}
