// Package hosting implements the commands that decide where guests run, for one guest, a host or the whole cluster.
package hosting

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	c := locate.Locator{Deps: d}
	return []deps.Type{
		{Name: api.KindGuestStart, Access: deps.Members, Preempts: true, Kind: deps.Typed(start{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestStop, Access: deps.Members, Kind: deps.Typed(stop{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestReboot, Access: deps.Members, Preempts: true, Kind: deps.Typed(reboot{c}), Recovery: deps.OnlyRunState},
		{
			Name: api.KindHostDrain, Access: deps.Members, Preempts: true, Kind: deps.Typed(drain{bulk.Migrations(c, recordDrain)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostEvacuate, Access: deps.Members, Kind: deps.Typed(evacuate{c}), Recovery: deps.OnlyRunState},
		{
			Name: api.KindHostRestore, Access: deps.Members, Kind: deps.Typed(restore{bulk.Migrations(c, recordRestore)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostRemove, Access: deps.Root("remove a host"), Kind: deps.Direct(remove{c}), Recovery: deps.OnlyMetadata},

		{
			Name: api.KindClusterBalance, Access: deps.Members, Kind: deps.Typed(balance{bulk.Migrations(c, nil)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{
			Name: api.KindClusterShutdown, Access: deps.Members, Preempts: true, Kind: deps.Typed(newShutdown(c)),
			Recovery: deps.OnlyRunState,
		},
		{Name: api.KindClusterStart, Access: deps.Members, Kind: deps.Typed(newStartup(c)), Recovery: deps.OnlyRunState},
	}
}

// PeerRoutes lists the requests that these commands send to other hosts.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{callForget.Handle(remove{locate.Locator{Deps: d}}.answerForget)}
}
