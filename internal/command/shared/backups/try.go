package backups

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/peer/hosts"
)

// TryElsewhere warns about the other hosts that do not see the cluster's remote.
func TryElsewhere(ctx context.Context, d deps.Deps, remote string) {
	_, missing := hosts.Ask(ctx, hosts.Others(ctx, d.Engine, d.Host), d.Peers, callTry, nil, remote)
	for _, m := range missing {
		api.Warn(ctx, api.WarnProtection, m.Host, "uploads on %s may fail: %v", m.Host, m.Err)
	}
}

// callTry has a host read a remote.
var callTry = api.PeerCall[string, api.None]{Path: "/v1/peer/backup/remote"}

// PeerRoutes answers the questions of other hosts about remotes and backup directories. They ask for root, who has set a
// policy, or only for the IDs of backups.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{
		callTry.Handle(func(ctx context.Context, _, remote string) (api.None, error) {
			return api.None{}, d.BackupStore().CheckRemote(command.WithRoot(ctx, true), remote)
		}),
		callToken.Handle(func(ctx context.Context, _ string, t token) (sighting, error) {
			return t.look(command.WithRoot(ctx, true), d)
		}),
		callKnown.Handle(func(ctx context.Context, _ string, q userfiles.BackupQuery) ([]knownBackups, error) {
			return listKnown(command.WithRoot(ctx, true), d, q)
		}),
	}
}
