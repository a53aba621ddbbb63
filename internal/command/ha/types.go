// Package ha implements the commands that turn the automatic restart of a guest on and off, and change the cluster's HA settings.
package ha

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	base := membership.Base{Deps: d}
	return []deps.Type{
		{Name: api.KindHAEnable, Access: deps.Members, Kind: enable{base}.declare(), Recovery: deps.OnlyMetadata},
		{Name: api.KindHADisable, Access: deps.Members, Kind: disable{base}.declare(), Recovery: deps.OnlyMetadata},
		{Name: api.KindHASet, Access: deps.Members, Kind: settings{d}.declare(), Recovery: deps.OnlyMetadata},
	}
}
