// Package stopfirst lets the preview of a command that needs a stopped guest describe it while the guest still runs, so that its effects
// are known before the downtime begins. The submission is refused.
package stopfirst

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
)

// Applies reports, in Plan, whether a guest is to be planned as if it had stopped.
func Applies(ctx context.Context, guest lookup.Guest) bool {
	return command.AssumesStop(ctx) && outlastsStop(guest)
}

// outlastsStop reports whether a guest is known to run, and is not transient.
func outlastsStop(guest lookup.Guest) bool {
	return guest.Running() && guest.State != api.Unknown && guest.Defined
}
