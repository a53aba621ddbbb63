package backups

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/userfiles"
)

// Measure returns the space of a policy's directory, and all backups in it.
func (p Place) Measure(ctx context.Context, d deps.Deps, stored policy.Document) (api.DirectorySpace, []api.Backup, error) {
	ctx = command.WithRoot(ctx, true) // only root sets a policy
	found, err := searchMounted(ctx, d, p.Dir, p.Mount, userfiles.BackupQuery{})
	if err != nil {
		return api.DirectorySpace{}, nil, err
	}
	var all []api.Backup
	for _, repo := range found.All() {
		ids, err := repo.IDs(ctx)
		if err != nil {
			return api.DirectorySpace{}, nil, err
		}
		catalog, err := repo.Catalog(ctx, ids)
		if err != nil {
			return api.DirectorySpace{}, nil, err
		}
		var listed []api.Backup
		for _, entry := range catalog {
			listed = append(listed, entry.View(filepath.Base(repo.Path)))
		}
		MarkDeleted(stored, p.Dir, catalog, listed)
		all = append(all, listed...)
	}
	space, err := d.Files.Space(ctx, p.Dir)
	return space, all, err
}
