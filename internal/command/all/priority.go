package all

import (
	"context"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/backup"
	"virtlvm/internal/command/deps"
)

// prioritize lets some command types interrupt scheduled backups. cluster.start does so through its sub-commands.
func prioritize(d deps.Deps, all map[string]command.Kind) map[string]command.Kind {
	for _, name := range []string{api.KindGuestStart, api.KindGuestReboot, api.KindGuestMigrate, api.KindHostDrain, api.KindClusterShutdown} {
		all[name] = urgent{all[name].(typed), d, name}
	}
	return all
}

type urgent struct {
	typed
	deps deps.Deps
	name string
}

// Preempt implements command.Preempter.
func (k urgent) Preempt(ctx context.Context, args json.RawMessage) {
	var a struct{ Guest, Host string }
	if json.Unmarshal(args, &a) == nil && (a.Guest+a.Host != "" || k.name == api.KindClusterShutdown) {
		backup.Yield(ctx, k.deps, backup.Claim{Guest: a.Guest, Host: a.Host, For: k.name})
	}
}
