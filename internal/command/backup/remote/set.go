package remote

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/env"
)

// CheckConfig returns warnings about this host's rclone configuration, after it was replaced.
func CheckConfig(ctx context.Context, d deps.Deps) (warnings []string) {
	config, invalid := d.Remotes().Config()
	for _, name := range config.WithTokens() {
		warnings = append(warnings, "each host refreshes the token of "+name+" by itself; a provider whose refresh tokens work only "+
			"once, such as Box or Jottacloud, then locks out the other hosts")
	}
	stored, err := d.Policies().Read(ctx)
	if err := cmp.Or(invalid, err); err != nil {
		return append(warnings, "the configuration was not tried on the existing off-site copies: "+err.Error())
	}
	used := slices.Collect(maps.Keys(stored.Remotes))
	for _, p := range stored.Policies {
		used = append(used, p.CopyTo)
	}
	used = slices.DeleteFunc(api.SortedSet(used), func(remote string) bool {
		name, _, _ := strings.Cut(remote, ":")
		return config[name] == nil
	})
	for i, err := range env.Map(used, func(remote string) error { return d.CheckRemote(command.WithRoot(ctx, true), remote) }) {
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("this configuration cannot read the copies in %s, so keep the previous one: %v", used[i], err))
		}
	}
	return warnings
}
