package check

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

func (s *Sources) gatherTimeouts(ctx context.Context, f *Facts) {
	if s.Timeouts != nil {
		f.Timeouts = got(s.Timeouts(ctx))
	}
}

// timing returns this host's timeouts in the lockspace of a VG. The I/O timeout is 0 if that is not started.
func (f *Facts) timing(vg string) lease.Timing {
	return lease.Timing{IO: f.Sanlock.Value.Spaces[vg].IOTimeout, Watchdog: f.Sanlock.Value.FireTimeout()}
}

// ioTimeouts returns the hosts that are not dead by their I/O timeout in seconds.
func (f *Facts) ioTimeouts() map[int][]string {
	hosts := map[int][]string{}
	for _, table := range f.HostTables {
		for _, h := range table.Value {
			isMeasured := h.IOTimeout > 0 && h.LastLive > 0 // otherwise the table has only the default
			if isMeasured && h.State != model.HostDead && !slices.Contains(hosts[h.IOTimeout], h.Name) {
				hosts[h.IOTimeout] = append(hosts[h.IOTimeout], h.Name)
			}
		}
	}
	return hosts
}

// compareIOTimeouts warns about hosts that differ, which is safe, and otherwise describes the common timing.
func compareIOTimeouts(f *Facts, watchdog int, found *findings) string {
	hosts := f.ioTimeouts()
	var outages []string
	text := fmt.Sprintf("watchdog %d s", watchdog)
	for _, io := range slices.Sorted(maps.Keys(hosts)) {
		timing := lease.Timing{IO: io, Watchdog: watchdog}
		outages = append(outages, fmt.Sprintf("%d s on %s", timing.Outage(), strings.Join(slices.Sorted(slices.Values(hosts[io])), " and ")))
		text = fmt.Sprintf("watchdog %d s, recovery within %d s, survives %d s without storage",
			watchdog, timing.Recovery(), timing.Outage())
	}
	if len(hosts) > 1 {
		found.warn("give all hosts the same recovery time with the option --recovery of 'virtlvm setup'",
			"the I/O timeouts differ, and so do the outages of the storage that the hosts survive (%s)", join(outages, ", "))
	}
	return text
}

// checkTimeouts compares sanlock's timeouts between the hosts.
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
		found.fail("drain the hosts whose watchdog_fire_timeout differs from the others', stop their lockspaces, and give them the same "+
			"with the option --recovery of 'virtlvm setup'",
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
	timing := compareIOTimeouts(f, own, &found)
	return found.result("%s", timing)
}
