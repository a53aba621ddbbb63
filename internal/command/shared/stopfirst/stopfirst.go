// Package stopfirst lets the preview of a command that needs a stopped guest describe it while the guest still runs, so that its effects
// are known before the downtime begins. The submission is refused.
package stopfirst

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
)

// Applies reports, in Plan, whether a guest is to be planned as if it had stopped. A transient one would be gone by then.
func Applies(ctx context.Context, guest lookup.Guest) bool {
	isKnownToRun := guest.Running() && guest.State != api.Unknown
	return !command.IsSubmitted(ctx) && isKnownToRun && guest.Defined
}

// Notes returns the notes of a plan to which Applies applies.
func Notes(guest lookup.Guest) []string {
	return []string{fmt.Sprintf("guest %s is %s on %s, and must be stopped first with %s",
		guest.Name, guest.State, guest.Host, api.Advise("virtlvm guest stop %s", guest.Name))}
}
