package backups

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// WithoutCompression returns the other hosts that have an older release, are down or do not answer, each with the reason.
func WithoutCompression(ctx context.Context, d deps.Deps) map[string]error {
	return d.Updater().Each(ctx, func(host string) error { return d.Require(ctx, api.FeatureCompression, host) })
}

// CheckCompression fails if a host is known to have an older release. That leaves a compressed chain alone, but cannot continue or
// restore it.
func CheckCompression(ctx context.Context, d deps.Deps) error {
	problems := WithoutCompression(ctx, d)
	for _, host := range slices.Sorted(maps.Keys(problems)) {
		if api.Outdated(problems[host]) {
			return problems[host]
		}
	}
	return nil
}
