package check

import (
	"context"

	"virtlvm/internal/api"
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
