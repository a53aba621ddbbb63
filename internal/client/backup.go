package client

import (
	"context"
	"net/url"
	"strconv"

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

// QueryBackupStatus is BackupStatus with parameters, which release 0.6.0 refuses as a bad request.
func (c *Client) QueryBackupStatus(ctx context.Context, q api.BackupStatusQuery) ([]api.BackupStatus, error) {
	query := url.Values{"proof": {strconv.FormatBool(q.Proof)}}
	if q.Guest != "" {
		query.Set("guest", q.Guest)
	}
	if q.Require != "" {
		query.Set("require", q.Require)
	}
	return get[[]api.BackupStatus](ctx, c, api.RouteBackupStatus, query)
}

// Backups lists the backups of a guest in the directories that the hosts know.
func (c *Client) Backups(ctx context.Context, uuid string) ([]api.BackupDirectory, error) {
	return c.BackupsIn(ctx, uuid, "")
}

// BackupsIn is Backups with a further directory, unless that is empty. Without a UUID, it lists the backups of all guests.
func (c *Client) BackupsIn(ctx context.Context, uuid, dir string) ([]api.BackupDirectory, error) {
	query := url.Values{"uuid": {uuid}}
	if dir != "" {
		query.Set("dir", dir)
	}
	return get[[]api.BackupDirectory](ctx, c, api.RouteBackups, query)
}

// BackupRemotes lists the remotes of the rclone configuration.
func (c *Client) BackupRemotes(ctx context.Context) ([]api.BackupRemote, error) {
	return get[[]api.BackupRemote](ctx, c, api.RouteBackupRemotes, nil)
}

// SetBackupRemotes replaces the rclone configuration.
func (c *Client) SetBackupRemotes(ctx context.Context, req api.BackupRemotesRequest) (api.Replication, error) {
	return post[api.Replication](ctx, c, api.RouteBackupRemotesSet, req)
}

// BackupSpace returns the space in the directories of the backup policies.
func (c *Client) BackupSpace(ctx context.Context) ([]api.BackupSpace, error) {
	return get[[]api.BackupSpace](ctx, c, api.RouteBackupSpace, nil)
}
