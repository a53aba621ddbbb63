// Package register implements the commands that register a guest with the cluster, unregister it, resolve conflicts
// between its definitions and reset its state.
package register

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	base := membership.Base{Deps: d}
	return []deps.Type{
		{Name: api.KindGuestRegister, Access: deps.Members, Kind: register{base}.declare(), Recovery: deps.OnlyMetadata},
		{Name: api.KindGuestUnregister, Access: deps.Members, Kind: unregister{base}.declare(), Recovery: deps.OnlyMetadata},
		{
			Name: api.KindGuestResolve, Access: deps.Members, Kind: resolve{base}.declare(), Recovery: deps.OnlyMetadata,
			Redefines: true,
		},
		{
			Name: api.KindGuestResetState, Access: deps.Members, Kind: reset{base}.declare(),
			Recovery:  deps.NoRecovery("it changes no disk, and only discards state that the administrator has given up"),
			Redefines: true,
		},
	}
}
