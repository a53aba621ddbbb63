package client

import (
	"context"
	"net/url"

	"virtlvm/internal/api"
)

// BackupPolicies lists the backup policies of the cluster.
func (c *Client) BackupPolicies(ctx context.Context) ([]api.BackupPolicy, error) {
	return get[[]api.BackupPolicy](ctx, c, api.RouteBackupPolicies, nil)
}

// BackupStatus lists each guest with the results of its policies.
func (c *Client) BackupStatus(ctx context.Context) ([]api.BackupStatus, error) {
	return get[[]api.BackupStatus](ctx, c, api.RouteBackupStatus, nil)
}

// Backups lists the backups of a guest in the directories that the hosts know.
func (c *Client) Backups(ctx context.Context, uuid string) ([]api.BackupDirectory, error) {
	return get[[]api.BackupDirectory](ctx, c, api.RouteBackups, url.Values{"uuid": {uuid}})
}
