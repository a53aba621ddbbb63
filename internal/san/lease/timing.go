package lease

import (
	"cmp"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"
)

// The range of the recovery times that TimingFor accepts.
const (
	ShortestRecovery = 50 * time.Second
	DefaultRecovery  = 160 * time.Second
)

const (
	// renewalFactor times io_timeout separates two renewals. A host reads the leases of the others when it renews its own.
	renewalFactor = 2
	// shortWatchdogTimeout is the lowest one with which sanlock still runs the kill command (setup_timeouts in timeouts.c).
	shortWatchdogTimeout = 30
	// watchdogFactor is the ratio of the two timeouts in sanlock's defaults.
	watchdogFactor = DefaultWatchdogTimeout / defaultIO
)

// Timing is the pair of timeouts from which sanlock derives all others. Its fields and results are in seconds.
type Timing struct {
	IO       int // io_timeout, which each host stores in its lease, so that hosts may differ
	Watchdog int // watchdog_fire_timeout, which each host assumes of the others
}

// TimingFor returns the most tolerant timing whose Recovery is within a limit. It keeps the default watchdog timeout if that
// leaves an I/O timeout of 5 s, because hosts can change the I/O timeout one at a time.
func TimingFor(limit time.Duration) (Timing, error) {
	if limit < ShortestRecovery || limit > DefaultRecovery {
		return Timing{}, fmt.Errorf("the recovery time must be from %.0fs to %.0fs", ShortestRecovery.Seconds(), DefaultRecovery.Seconds())
	}
	with := func(watchdog int) Timing {
		longest := (int(limit/time.Second) - watchdog) / (renewalFactor + deadFactor)
		return Timing{IO: min(longest, watchdog/watchdogFactor), Watchdog: watchdog}
	}
	if t := with(DefaultWatchdogTimeout); t.IO >= shortWatchdogTimeout/watchdogFactor {
		return t, nil
	}
	return with(shortWatchdogTimeout), nil
}

// Patience is the time after its last renewal at which a host gives up its leases, and stops its guests.
func (t Timing) Patience() int { return deadFactor * t.IO }

// Outage is how long the storage can fail without that, even if a renewal was just due.
func (t Timing) Outage() int { return t.Patience() - renewalFactor*t.IO }

// Expiry is the time for which the other hosts must have seen no renewal before they take the leases.
func (t Timing) Expiry() int { return t.Patience() + t.Watchdog }

// Recovery is the longest time from the failure of a host until its leases expire. The others can see its last renewal one
// interval late.
func (t Timing) Recovery() int { return renewalFactor*t.IO + t.Expiry() }

// Timing returns the timeouts of the daemon. lvmlockd can choose another I/O timeout for its lockspaces.
func (d *Daemon) Timing() Timing {
	return Timing{IO: cmp.Or(d.IOTimeout, defaultIO), Watchdog: d.FireTimeout()}
}

// ConfiguredTiming returns the timeouts in the sanlock.conf below a root directory. sanlock before 3.9 ignores them.
func ConfiguredTiming(root fs.FS) Timing {
	settings := Settings(root, "etc/sanlock/sanlock.conf")
	seconds := func(key string, otherwise int) int {
		if n, err := strconv.Atoi(settings[key]); err == nil && n > 0 {
			return n
		}
		return otherwise
	}
	return Timing{IO: seconds("io_timeout", defaultIO), Watchdog: seconds("watchdog_fire_timeout", DefaultWatchdogTimeout)}
}

// Settings reads the intended values from a sanlock.conf, ignoring comments, quotes and a byte order
// mark. As in sanlock, the last assignment wins. An unreadable file has no settings.
func Settings(root fs.FS, path string) map[string]string {
	values := map[string]string{}
	data, err := fs.ReadFile(root, path)
	if err != nil {
		return values
	}
	for line := range strings.Lines(strings.TrimPrefix(string(data), "\uFEFF")) {
		line, _, _ = strings.Cut(line, "#")
		if key, value, ok := strings.Cut(line, "="); ok {
			values[strings.TrimSpace(key)] = strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	return values
}
