package check

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/san/lease"
)

func (s *Sources) gatherTimeouts(ctx context.Context, f *Facts) {
	if s.Timeouts != nil {
		f.Timeouts = got(s.Timeouts(ctx))
	}
}

// checkTimeouts compares sanlock's watchdog_fire_timeout between the hosts.
func checkTimeouts(f *Facts) Result {
	own := f.Timeouts.Value.Own
	if own == 0 {
		return skip("sanlock or virtlvmd is not running")
	}
	all := map[string]int{f.Host: own}
	maps.Copy(all, f.Timeouts.Value.Others)
	var known, silent []string
	differ := false
	for _, host := range slices.Sorted(maps.Keys(all)) {
		if all[host] == 0 {
			silent = append(silent, host)
			continue
		}
		known = append(known, fmt.Sprintf("%d s on %s", all[host], host))
		differ = differ || all[host] != own
	}

	var found findings
	switch {
	case differ:
		found.fail("set the same watchdog_fire_timeout in /etc/sanlock/sanlock.conf on all hosts, then drain and reboot the changed ones",
			"the watchdog timeouts differ (%s); virtlvm waits for the longer one, but lvchange can take the lock of a host that still writes",
			join(known, ", "))
	case f.Timeouts.Err != nil:
		return skip("a lockspace cannot be read")
	case len(silent) > 0 && own != lease.DefaultWatchdogTimeout:
		found.warn("upgrade virtlvm there, or see 'virtlvm peer test HOST'",
			"this host has %d s, but that of %s is unknown", own, join(silent, ", "))
	case len(silent) > 0:
		return skip("that of %s is unknown", join(silent, ", "))
	}
	return found.result("%d s", own)
}
