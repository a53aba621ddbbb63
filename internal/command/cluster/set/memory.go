package set

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/command/shared/locate"
)

// warnOfRatio names the hosts that a lower overcommit ratio leaves overcommitted, and the HA guests that it leaves unprotected.
func (k setter) warnOfRatio(ctx context.Context, p plan) {
	ratio := k.Settings.With(p.appliedTo(p.before)).Overcommit
	if ratio >= k.Settings.With(p.before).Overcommit {
		return
	}
	loads, _ := locate.Loads(ctx, k.Deps) // a host that does not answer raises its alarm later
	for _, load := range loads {
		if excess := load.AtRatio(ratio).Overcommit(); excess != "" {
			api.Warn(ctx, api.WarnPlacement, load.Host, "the memory of %s is overcommitted at this ratio: %s", load.Host, excess)
		}
	}
	k.Restarts().WarnOfUnprotected(ctx, ha.Change{Overcommit: ratio})
}
