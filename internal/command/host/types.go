// Package host implements the commands "host ...", which prepare a host, take it out of service, return it, or remove it.
package host

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	c := locate.Locator{Deps: d}
	drainer := drain{bulk.Migrations(c, recordDrain)}
	return []deps.Type{
		{
			Name: api.KindHostDrain, Access: deps.Members, Preempts: true, Obstacles: copies{drainer}, Kind: drainer.declare(),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostEvacuate, Access: deps.Members, Kind: evacuate{c, &refusals{}}.declare(), Recovery: deps.OnlyRunState},
		{
			Name: api.KindHostRestore, Access: deps.Members, Kind: restore{bulk.Migrations(c, recordRestore)}.declare(),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostRemove, Access: deps.Root("remove a host"), Kind: remove{c}.declare(), Recovery: deps.OnlyMetadata},
		{Name: api.KindHostSync, Access: deps.Root("sync a host"), Kind: synchronize{d}.declare(), Recovery: deps.OnlyMetadata},
	}
}

// PeerRoutes lists the requests that these commands send to other hosts.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{callForget.Handle(remove{locate.Locator{Deps: d}}.answerForget)}
}
