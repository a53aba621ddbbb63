package cluster

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
)

// census returns the copies of all guests.
func census(ctx context.Context, d deps.Deps) lookup.Answers {
	all, err := d.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		all.Silent[d.Host] = err
	}
	return all
}

// warnSilent names the hosts whose guests a plan knows only from their records.
func warnSilent(ctx context.Context, silent map[string]error) {
	for _, host := range slices.Sorted(maps.Keys(silent)) {
		tolerate.Warn(ctx, "list the guests of "+host, silent[host])
	}
}
