package deps

import (
	"context"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
)

// PartPreviews begins the token of the previews that a command makes of its own sub-commands. Nobody reads their warnings.
const PartPreviews = "parts-"

// SurveyorOf asks the hosts for a forecast.
func SurveyorOf(d Deps) ha.Surveyor {
	return func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return d.Placement().Survey(ctx, d.Peers, hosts, guests...)
	}
}

// forecastPatience keeps a host that hangs from delaying a command for long. The alarm follows even if the warning is missing.
const forecastPatience = 3 * time.Second

// WarnOfUnprotected warns, in Plan, of the HA guests that a command would leave unprotected. A batch does so for all its parts at once.
// A delegate gets no such warning, because it names the guests of others.
func WarnOfUnprotected(ctx context.Context, d Deps, change ha.Change) {
	isPart := strings.HasPrefix(view.BatchOf(ctx), PartPreviews) || command.IsPartOf(ctx,
		api.KindHostDrain, api.KindHostRestore, api.KindHostEvacuate, api.KindClusterBalance, api.KindClusterStart)
	_, isDelegated := command.DelegateOf(ctx)
	if isPart || isDelegated || command.IsReplan(ctx) {
		return
	}
	survey := func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		if command.IsSubmitted(ctx) {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, forecastPatience)
			defer cancel()
		}
		return SurveyorOf(d)(ctx, hosts, guests...)
	}
	ha.WarnOfChange(ctx, d.Registry, survey, change)
}
