// Package cluster implements the commands "cluster ..." that need no package of their own.
package cluster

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
		{
			Name: api.KindClusterBalance, Access: deps.Members, Kind: balance{bulk.Migrations(c, nil)}.declare(),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{
			Name: api.KindClusterShutdown, Access: deps.Members, Preempts: true, Kind: newShutdown(c).declare(),
			Recovery: deps.OnlyRunState,
		},
		{Name: api.KindClusterStart, Access: deps.Members, Kind: newStart(c).declare(), Recovery: deps.OnlyRunState},
	}
}
