package command

import (
	"context"

	"virtlvm/internal/api"
)

// assumptions are what a request for a plan lets its type assume.
type assumptions struct {
	assumed     []api.PlannedGuest
	assumesStop bool
}

type previewKey struct{}

func previewOf(ctx context.Context) (p assumptions, isPreview bool) {
	p, isPreview = ctx.Value(previewKey{}).(assumptions)
	return p, isPreview
}

// IsPreview reports, in Place and Plan, whether the request only asks for a plan.
func IsPreview(ctx context.Context) bool {
	_, isPreview := previewOf(ctx)
	return isPreview
}

// Assumed returns, in the Place of a preview, the guests that the caller's earlier plans put on hosts.
func Assumed(ctx context.Context) []api.PlannedGuest {
	p, _ := previewOf(ctx)
	return p.assumed
}

// AssumesStop reports, in Plan, whether a guest that only has to be stopped first is planned as if it had stopped. Only a user asks for
// that: the previews by which commands foresee the refusals of their steps never do. Such a plan must name the guest in Plan.Stop.
func AssumesStop(ctx context.Context) bool {
	p, _ := previewOf(ctx)
	return p.assumesStop
}

// IsSubmitted reports, in Plan and Explain, whether the plan is that of a submission instead of a preview.
func IsSubmitted(ctx context.Context) bool { return ctx.Value(shownKey{}) != nil }
