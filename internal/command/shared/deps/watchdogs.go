package deps

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
)

// CheckWatchdogs requires a watchdog on the hosts of a VG that matter for the automatic restart of a guest. It warns
// about hosts that cannot be relied on.
func (d Deps) CheckWatchdogs(ctx context.Context, vg string, matters func(host string) bool) (err error) {
	hosts, able := d.Registry.Watchdogs(ctx, vg), 0
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		switch err := hosts[host]; {
		case !matters(host):
		case err == nil:
			able++
		case api.KindOf(err) == api.KindUnsupported:
			return Unsupported("%s has no working watchdog (%v), so it could keep writing after its leases have expired; run 'virtlvm setup' there", host, err)
		default:
			api.Warn(ctx, api.WarnNotChecked, host, "%s was not checked (%s)", host, api.OneLine(err.Error()))
		}
	}
	if able < 2 {
		api.Warn(ctx, api.WarnPlacement, "", "no second host is known to be able to restart it")
	}
	return nil
}
