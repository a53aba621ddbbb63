package site

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
)

// selectGuests returns the guests that a request means, the highest priority first. It names those that had been deleted.
func selectGuests(ctx context.Context, a api.ClusterRestoreArgs, all []saved) (selected []saved, _ error) {
	for _, pattern := range a.Guests {
		if !slices.ContainsFunc(all, func(g saved) bool { return g.matches([]string{pattern}) }) {
			return nil, api.Errorf(api.KindNotFound, "%s has no backup of a guest %s; see 'virtlvm backup list'", a.From, pattern)
		}
	}
	slices.SortFunc(all, func(a, b saved) int { return cmp.Compare(b.ID, a.ID) })
	census := map[string]saved{} // the latest backup that lists the guests of each host
	var deleted []string
	for _, g := range all {
		later, known := census[g.Host]
		_, listed := slices.BinarySearch(later.Cluster.Guests, g.UUID)
		named := slices.Contains(a.Guests, g.name) || slices.Contains(a.Guests, g.UUID)
		switch {
		case len(a.Guests) > 0 && !g.matches(a.Guests), g.matches(a.Except), strings.HasPrefix(g.name, api.SelftestGuestPrefix):
		case slices.ContainsFunc(selected, func(other saved) bool { return other.name == g.name || g.UUID != "" && other.UUID == g.UUID }):
			deleted = append(deleted, fmt.Sprintf("an earlier %s (%s)", g.name, g.UUID))
		case known && !listed && !named && later.Created.After(g.Created):
			deleted = append(deleted, g.name)
		default:
			selected = append(selected, g)
		}
		for _, host := range g.Cluster.Hosts {
			if _, known := census[host]; !known {
				census[host] = g
			}
		}
	}
	if len(deleted) > 0 {
		slices.Sort(deleted)
		api.Warn(ctx, api.WarnOther, "", "these guests had been deleted, and are restored only if --guests names them: %s",
			strings.Join(deleted, ", "))
	}
	slices.SortFunc(selected, func(a, b saved) int {
		return cmp.Or(cmp.Compare(b.priority(), a.priority()), cmp.Compare(a.name, b.name))
	})
	return selected, nil
}

func (g saved) matches(patterns []string) bool {
	return policy.Matches(patterns, g.name) || slices.Contains(patterns, g.UUID)
}

func (g saved) priority() int {
	if g.HA == nil || g.HA.Priority == nil {
		return 0
	}
	return *g.HA.Priority
}

// missingPolicies returns the policies in the latest backup that the cluster lacks, suspended.
func missingPolicies(all []saved, present policy.Document, now time.Time) (missing []api.BackupPolicy) {
	latest := slices.MaxFunc(all, func(a, b saved) int { return cmp.Compare(a.ID, b.ID) })
	for _, p := range latest.Cluster.Policies {
		if present.Policies[p.Name].Name != "" {
			continue
		}
		p.Resume = cmp.Or(p.Resume, &api.Schedules{Schedule: p.Schedule, Verify: p.Verify, Test: p.Test})
		p.Schedule, p.Verify, p.Test, p.Since = api.Never, api.Never, api.Never, now.UTC()
		missing = append(missing, p)
	}
	return missing
}
