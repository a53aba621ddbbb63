package volume

import (
	"context"

	"virtlvm/internal/command"
)

// isPreview reports, in Plan, whether the request only asks for a plan. That is not refused for a guest that only has to be stopped.
// The work itself must not ask, because its context is not that of a submission either.
func isPreview(ctx context.Context) bool { return !command.IsSubmitted(ctx) }

// stopFirst returns the notes of a preview whose submission is refused until a guest is stopped. There are none for "".
func stopFirst(guest string) []string {
	if guest == "" {
		return nil
	}
	return []string{"guest " + guest + " must be stopped first"}
}
