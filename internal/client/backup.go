package client

import (
	"context"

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
