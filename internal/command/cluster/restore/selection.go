package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/policy"
)

// selectGuests returns the guests that the request means, the highest priority first, and accounts for all others.
func (p *planner) selectGuests(ctx context.Context, all []saved, h history) (selected []saved, _ error) {
	a := p.args
	for _, pattern := range a.Guests {
		if !slices.ContainsFunc(all, func(g saved) bool { return len(g.inTime) > 0 && g.matches([]string{pattern}) }) {
			return nil, api.Errorf(api.KindNotFound, "%s has no backup of a guest %s; see %s",
				a.From, pattern, api.Advise("virtlvm backup list"))
		}
	}
	all = append(slices.Clone(all), h.withoutBackup(all)...)
	slices.SortStableFunc(all, func(a, b saved) int { return h.compare(b, a) })
	var deleted, missing []string
	for _, g := range all {
		named := slices.Contains(a.Guests, g.name) || slices.Contains(a.Guests, g.UUID)
		// A guest that was renamed after its last backup, or is from another cluster, was not replaced by its namesake.
		replaced := func(other saved) bool {
			if g.UUID != "" && other.UUID == g.UUID {
				return true
			}
			if other.name != g.name || p.exists(g) || g.hasUnreadableBackupAfter(other.Created) {
				return false
			}
			return !h.existed(g.UUID) || h.deleted(g) || h.tookName(other, g)
		}
		switch {
		case strings.HasPrefix(g.name, api.SelftestGuestPrefix), strings.HasPrefix(g.name, api.TestGuestPrefix):
		case len(a.Guests) > 0 && !g.matches(a.Guests), g.matches(a.Except):
			p.leaveOut(g, api.AccountSkipped, "it was not selected")
		case len(g.inTime) == 0 && len(g.recent) > 0 && !h.existed(g.UUID):
			p.leaveOut(g, api.AccountSkipped, "all its backups are later")
		case len(g.inTime) == 0:
			if p.leaveOut(g, api.AccountMissing, "it has no backup from that time") {
				missing = append(missing, g.name)
			}
		case slices.ContainsFunc(selected, replaced):
			if p.leaveOut(g, api.AccountDeleted, "a later guest has its name") {
				deleted = append(deleted, fmt.Sprintf("an earlier %s (%s)", g.name, g.UUID))
			}
		case !named && !p.exists(g) && h.deleted(g):
			p.leaveOut(g, api.AccountDeleted, "a later backup of its cluster does not list it")
			deleted = append(deleted, g.name)
		default:
			g.namesake = slices.ContainsFunc(selected, func(other saved) bool {
				return other.name == g.name && other.problem == "" && !p.exists(other)
			})
			selected = append(selected, g)
		}
	}
	warnGuests(ctx, api.WarnOther, "had been deleted, and are restored only if --guests names them", deleted)
	warnGuests(ctx, api.WarnProtection, "existed, but are missing, because "+a.From+" has no backup of them", missing)
	slices.SortStableFunc(selected, func(a, b saved) int {
		return cmp.Or(cmp.Compare(b.priority(), a.priority()), cmp.Compare(a.name, b.name))
	})
	return selected, nil
}

func warnGuests(ctx context.Context, code, predicate string, names []string) {
	if len(names) > 0 {
		slices.Sort(names)
		api.Warn(ctx, code, "", "these guests %s: %s", predicate, strings.Join(names, ", "))
	}
}

func (g saved) matches(patterns []string) bool {
	return policy.Matches(patterns, g.name) || slices.Contains(patterns, g.UUID)
}

// hasUnreadableBackupAfter goes by the IDs of the backups. history.compare ignores those, so a guest that it takes for the
// earlier one can be the later.
func (g saved) hasUnreadableBackupAfter(t time.Time) bool {
	return slices.ContainsFunc(g.inTime, func(e backupdir.Entry) bool { return !e.Readable() && e.Time().After(t) })
}

func (g saved) priority() int {
	if g.HA == nil || g.HA.Priority == nil {
		return 0
	}
	return *g.HA.Priority
}

// missingPolicies returns the recorded policies that the cluster lacks, suspended.
func missingPolicies(recorded []api.BackupPolicy, present policy.Document, now time.Time) (missing []api.BackupPolicy) {
	for _, p := range recorded {
		if present.Policies[p.Name].Name != "" {
			continue
		}
		p.Resume = cmp.Or(p.Resume, &api.Schedules{Schedule: p.Schedule, Verify: p.Verify, Test: p.Test})
		p.Schedule = api.Never
		p.Verify = api.Never
		p.Test = api.Never
		p.Since = now.UTC()
		missing = append(missing, p)
	}
	return missing
}
