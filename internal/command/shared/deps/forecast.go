package deps

import (
	"context"
	"strings"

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

// ExplainProtection warns, in Explain, of the HA guests that a command would leave unprotected. The command itself does not wait for
// that forecast.
func ExplainProtection(ctx context.Context, d Deps, change ha.Change) {
	if !command.IsSubmitted(ctx) && !strings.HasPrefix(view.BatchOf(ctx), PartPreviews) {
		ha.WarnOfChange(ctx, d.Registry, SurveyorOf(d), change)
	}
}
