package guestcheck

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
)

// Restarts determines whether other hosts could restart the HA guests.
type Restarts struct {
	Registry interface {
		ha.Records
		Watchdogs(ctx context.Context, vg string) map[string]error
	}
	Survey ha.Surveyor
}

// PartPreviews begins the token of the previews that a command makes of its own sub-commands. Nobody reads their warnings.
const PartPreviews = "parts-"

// forecastPatience keeps a host that hangs from delaying a command for long. The alarm follows even if the warning is missing.
const forecastPatience = 3 * time.Second

// WarnOfUnprotected warns, in Plan, of the HA guests that a command would leave unprotected. A batch does so for all its parts at once.
// A delegate gets no such warning, because it names the guests of others.
func (r Restarts) WarnOfUnprotected(ctx context.Context, change ha.Change) {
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
		return r.Survey(ctx, hosts, guests...)
	}
	ha.WarnOfChange(ctx, r.Registry, survey, change)
}

// CheckWatchdogs requires a watchdog on the hosts of a VG that matter for the automatic restart of a guest. It warns
// about hosts that cannot be relied on.
func (r Restarts) CheckWatchdogs(ctx context.Context, vg string, matters func(host string) bool) error {
	watchdogs := r.Registry.Watchdogs(ctx, vg)
	able := 0
	var problems []string
	var commands []api.Text
	for _, host := range slices.Sorted(maps.Keys(watchdogs)) {
		if !matters(host) {
			continue
		}
		err := watchdogs[host]
		switch {
		case err == nil:
			able++
		case api.KindOf(err) == api.KindUnsupported:
			problems = append(problems, fmt.Sprintf("%s has no working watchdog (%v)", host, err))
			commands = append(commands, api.Textf("%s", api.AdviseOn(host, "virtlvm setup")))
		default:
			api.Warn(ctx, api.WarnNotChecked, host, "%s was not checked (%s)", host, api.OneLine(err.Error()))
		}
	}
	if len(problems) > 0 {
		return refuse.Unsupported("%s; such a host could keep writing after its leases have expired, so run %s",
			strings.Join(problems, ", and "), command.JoinTexts(commands, " and "))
	}
	if able < 2 {
		api.Warn(ctx, api.WarnPlacement, "", "no second host is known to be able to restart it")
	}
	return nil
}
