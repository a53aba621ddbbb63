package command

import "context"

// IsPreview reports, in Place, whether the request only asks for a plan.
func IsPreview(ctx context.Context) bool { return ctx.Value(assumedKey{}) != nil }
