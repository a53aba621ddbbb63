package policy

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
)

// checkResumedDirectory keeps a restored policy from adding to the directory of other hosts, unless the request names that. The
// backups of a drill would become the latest ones there, and would expire those of the real guests.
func (k setter) checkResumedDirectory(ctx context.Context, old api.BackupPolicy, a api.BackupPolicySetArgs) error {
	resumes := old.Resume != nil && (a.Resume || a.Schedule != "")
	if !resumes || a.Dir != "" {
		return nil
	}
	found, err := k.BackupRoots().BackupDirs(ctx, old.Dir, "")
	if err != nil {
		return err
	}

	var others []string
	for _, repo := range found.All() {
		ids, err := repo.IDs(ctx)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			continue
		}
		latest, err := repo.Load(ctx, ids[len(ids)-1])
		if err != nil { // a damaged backup must not stop new ones
			continue
		}
		if slices.Contains(latest.Cluster.Answered(), k.Host) {
			return nil
		}
		others = append(others, latest.Cluster.Answered()...)
	}
	if len(others) == 0 {
		return nil
	}
	return refuse.BadRequest("policy %s would write to %s, which has the backups of other hosts (%s); "+
		"add --dir with a share of its own in a drill, or --dir %s if this cluster replaces that one",
		old.Name, old.Dir, strings.Join(api.SortedSet(others), ", "), api.Quote(old.Dir))
}
