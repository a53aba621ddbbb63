package cluster

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
)

// census has the copies of all guests.
type census struct {
	lookup.Answers
	byUUID map[string][]lookup.Copy
}

// takeCensus reads the records again, and asks all hosts.
func takeCensus(ctx context.Context, d deps.Deps) census {
	d.Registry.Rescan(ctx)
	all := census{d.Lookup().Locate(ctx, lookup.Query{}), map[string][]lookup.Copy{}}
	for _, c := range all.Copies {
		all.byUUID[c.UUID] = append(all.byUUID[c.UUID], c)
	}
	return all
}

// warnSilent names the hosts whose guests a plan knows only from their records.
func warnSilent(ctx context.Context, silent map[string]error) {
	for _, host := range slices.Sorted(maps.Keys(silent)) {
		tolerate.Warn(ctx, "list the guests of "+host, silent[host])
	}
}
