package backups

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
)

// OpenRemote returns the remote of a request that names one in place of a directory.
func OpenRemote(ctx context.Context, d deps.Deps, dir string, from api.FromRemote) (rclone.Remote, error) {
	if dir != "" {
		return rclone.Remote{}, refuse.BadRequest("specify either a backup directory or a remote")
	}
	return d.Remotes().Open(ctx, from.Remote)
}

// Selection identifies a guest in a remote. It need not exist, and may be empty.
func Selection(ctx context.Context, d deps.Deps, guest string) offsite.Selection {
	if guest == "" {
		return offsite.Selection{}
	}
	g, err := d.Lookup().Resolve(ctx, guest)
	if err != nil && !inventory.IsGone(err) { // a recovery must not depend on the cluster
		api.Warn(ctx, api.WarnNotChecked, "", "the backups of %s are selected by name alone: %v", guest, err)
	}
	return offsite.Selection{Name: guest, UUID: g.UUID}
}
