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

// Applies reports, in Plan, whether a guest is to be planned as if it had stopped.
func Applies(ctx context.Context, guest lookup.Guest) bool {
	return command.AssumesStop(ctx) && outlastsStop(guest)
}

// outlastsStop reports whether a guest is known to run, and is not transient.
func outlastsStop(guest lookup.Guest) bool {
	return guest.Running() && guest.State != api.Unknown && guest.Defined
}

// Notes returns the notes of a plan to which Applies applies.
func Notes(guest lookup.Guest) []string {
	return []string{fmt.Sprintf("guest %s is %s on %s, and must be stopped first with %s",
		guest.Name, guest.State, guest.Host, api.Advise("virtlvm guest stop %s", guest.Name))}
}

// Named is Notes for a guest of which only the name is known. There are none for "".
func Named(guest string) []string {
	if guest == "" {
		return nil
	}
	return []string{fmt.Sprintf("guest %s must be stopped first with %s", guest, api.Advise("virtlvm guest stop %s", guest))}
}
