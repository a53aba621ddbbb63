package backup

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/shared/deps"
)

// BrowseAll lists all backups of a guest in a directory or, without a UUID, those of all guests.
func BrowseAll(ctx context.Context, d deps.Deps, dir, uuid string) (all []api.Backup, _ error) {
	repos, failed := d.BackupRoots().Find(ctx, dir, queryByUUID(d, uuid))
	for _, r := range repos.All() {
		if uuid != "" && r.UUID != uuid {
			continue
		}
		found, err := describeSteadily(ctx, r.Repo)
		if api.KindOf(err) == api.KindUnknown {
			return all, err
		}
		failed = cmp.Or(failed, err)
		for _, b := range found {
			b.UUID = cmp.Or(b.UUID, r.UUID)
			all = append(all, b)
		}
	}
	return all, failed
}

// describeSteadily does not take the files that a prune is changing for damage. It does not mark deleted guests.
func describeSteadily(ctx context.Context, r backupdir.Repo) ([]api.Backup, error) {
	ids, err := r.IDs(ctx)
	if err != nil {
		return nil, err
	}
	found, err := describe(ctx, r, ids, policy.Document{})
	if err != nil || !slices.ContainsFunc(found, func(b api.Backup) bool { return b.Problem != "" }) {
		return found, err
	}

	if err := r.KnownDamage(ctx, ids); api.KindOf(err) == api.KindUnknown { // it waits for a prune
		return nil, err
	}
	ids, err = r.IDs(ctx)
	if err != nil {
		return nil, err
	}
	return describe(ctx, r, ids, policy.Document{})
}
