package check

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

// Registered describes the guests that are registered with the cluster.
type Registered struct {
	Guests   int
	Warnings []string
}

func (s *Sources) gatherRegistered(ctx context.Context, f *Facts) {
	if s.Registered != nil {
		f.Registered.Guests, f.Registered.Warnings = s.Registered(ctx)
	}
}

func checkRegistered(f *Facts) Result {
	if f.Registered.Guests == 0 {
		return skip("no guest is registered")
	}
	var found findings
	for _, warning := range f.Registered.Warnings {
		found.warn("upgrade or set up the named hosts, free memory on them, or see 'virtlvm ha status'", "%s", warning)
	}
	return found.result("%d registered", f.Registered.Guests)
}

// Watchdog returns an error unless a watchdog resets this host when it loses its leases.
func (c *Checker) Watchdog(ctx context.Context) error {
	f := &Facts{Sanlock: got(c.sources.Leases.Daemon(ctx))}
	c.sources.gatherWatchdog(ctx, f)
	if r := checkWatchdog(f); r.State != api.CheckPass {
		return api.NewError(api.KindUnsupported, "watchdog: "+r.Detail)
	}
	return nil
}

// WatchdogInTime returns an error if the armed watchdog can reset this host after its leases have expired.
func (c *Checker) WatchdogInTime(ctx context.Context, sanlock lease.Daemon) error {
	var f Facts
	c.sources.gatherWatchdog(ctx, &f)
	if f.Watchdog.Err != nil {
		return fmt.Errorf("cannot determine the watchdog of this host: %w", f.Watchdog.Err)
	}
	if err := f.Watchdog.Value.checkTimeouts(sanlock.FireTimeout()); err != nil {
		return api.Errorf(api.KindUnsupported, "%v; %s", err, replaceWatchdog)
	}
	return nil
}
