package command

import "context"

// IsPreview reports, in Place, whether the request only asks for a plan.
func IsPreview(ctx context.Context) bool { return ctx.Value(assumedKey{}) != nil }

// IsSubmitted reports, in Plan and Explain, whether the plan is that of a submission instead of a preview.
func IsSubmitted(ctx context.Context) bool { return ctx.Value(shownKey{}) != nil }
