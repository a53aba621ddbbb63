package deps

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// CheckWatchdogs requires a watchdog on the hosts of a VG that matter for the automatic restart of a guest. It warns
// about hosts that cannot be relied on.
func (d Deps) CheckWatchdogs(ctx context.Context, vg string, matters func(host string) bool) (err error) {
	hosts, able := d.Registry.Watchdogs(ctx, vg), 0
	var problems, commands []string
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		switch err := hosts[host]; {
		case !matters(host):
		case err == nil:
			able++
		case api.KindOf(err) == api.KindUnsupported:
			problems = append(problems, fmt.Sprintf("%s has no working watchdog (%v)", host, err))
			commands = append(commands, api.AdviseOn(host, "virtlvm setup"))
		default:
			api.Warn(ctx, api.WarnNotChecked, host, "%s was not checked (%s)", host, api.OneLine(err.Error()))
		}
	}
	if len(problems) > 0 {
		return Unsupported("%s; such a host could keep writing after its leases have expired, so run %s",
			strings.Join(problems, ", and "), strings.Join(commands, " and "))
	}
	if able < 2 {
		api.Warn(ctx, api.WarnPlacement, "", "no second host is known to be able to restart it")
	}
	return nil
}
