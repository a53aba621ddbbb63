package remote

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/env"
)

// notTried begins the warning about a configuration that could not be checked.
const notTried = "the configuration was not tried on the existing off-site copies: "

// CheckConfig returns warnings about this host's rclone configuration, after it was replaced.
func CheckConfig(ctx context.Context, d deps.Deps) []string {
	var warnings []string
	config, configErr := d.Remotes().Config()
	for _, name := range config.WithTokens() {
		warnings = append(warnings, "each host refreshes the token of "+name+" by itself; a provider whose refresh tokens work only "+
			"once, such as Box or Jottacloud, then locks out the other hosts")
	}

	stored, err := d.Policies().Read(ctx)
	if configErr != nil {
		return append(warnings, notTried+configErr.Error())
	}
	if err != nil {
		return append(warnings, notTried+err.Error())
	}

	used := usedRemotes(stored, config)
	problems := env.Map(used, func(remote string) error { return d.BackupStore().CheckRemote(command.WithRoot(ctx, true), remote) })
	for i, problem := range problems {
		if problem != nil {
			warning := fmt.Sprintf("this configuration cannot read the copies in %s, so keep the previous one: %v", used[i], problem)
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// usedRemotes returns the sorted paths that the cluster has accepted or that a policy copies to, as far as the configuration
// defines their remotes.
func usedRemotes(stored policy.Document, config rclone.Config) []string {
	paths := slices.Collect(maps.Keys(stored.Remotes))
	for _, p := range stored.Policies {
		paths = append(paths, p.CopyTo)
	}
	return slices.DeleteFunc(api.SortedSet(paths), func(path string) bool {
		name, _, _ := strings.Cut(path, ":")
		return config[name] == nil
	})
}
