package membership

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	b := base{d}
	return []deps.Type{
		{Name: api.KindGuestRegister, Access: deps.Members, Kind: deps.Direct(register{b}), Recovery: deps.OnlyMetadata},
		{Name: api.KindGuestUnregister, Access: deps.Members, Kind: deps.Direct(unregister{b}), Recovery: deps.OnlyMetadata},
		{Name: api.KindGuestResolve, Access: deps.Members, Kind: deps.Direct(resolve{b}), Recovery: deps.OnlyMetadata},
		{
			Name: api.KindGuestResetState, Access: deps.Members, Kind: deps.Direct(reset{b}),
			Recovery: deps.NoRecovery("it changes no disk, and only discards state that the administrator has given up"),
		},
		{Name: api.KindHAEnable, Access: deps.Members, Kind: deps.Direct(enable{b}), Recovery: deps.OnlyMetadata},
		{Name: api.KindHADisable, Access: deps.Members, Kind: deps.Direct(disable{b}), Recovery: deps.OnlyMetadata},
		{Name: api.KindHASet, Access: deps.Members, Kind: deps.Direct(settings{d}), Recovery: deps.OnlyMetadata},
	}
}
