package node

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	backupremote "virtlvm/internal/command/backup/remote"
	"virtlvm/internal/service/alarms"
)

// checkingNotifier tries a new rclone configuration on the remotes that the cluster uses.
type checkingNotifier struct {
	*alarms.Service
	node *Node
}

func (c checkingNotifier) SetRemotes(ctx context.Context, q api.BackupRemotesRequest) (api.Replication, error) {
	r, err := c.Service.SetRemotes(ctx, q)
	if err == nil && q.Config != "" {
		r.Warnings = backupremote.CheckConfig(view.Ensure(ctx), c.node.Deps())
	}
	return r, err
}
