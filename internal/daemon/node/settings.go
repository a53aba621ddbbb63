package node

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/config"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lvm"
)

// newSettings precedes the engine, which needs it.
func (n *Node) newSettings() *settings.Keeper {
	keeper, err := settings.New(settings.Options{
		Host: n.Host, StateDir: n.Config().Paths.StateDir, Uptime: n.Uptime, Peers: n.Peers, OpenVGs: n.recordVGs, WithKey: n.withSettingsKey,
		File:    func() *config.Config { return n.Config() },
		Removed: func(host string) bool { return n.Engine.Scope.Removed(host) },
		Records: func() record.Store { return n.Deps().Records() },
		Listed:  func() []model.Volume { return n.Engine.Catalog.CachedTagged(model.TagRecord + model.ClusterRecord) },
		Others:  func(ctx context.Context) hosts.Group { return hosts.Others(ctx, n.Engine.Cluster, n.Host) },
	})
	if err != nil {
		n.Log.Warn("applying only virtlvm.toml until the settings of the cluster have been read", "err", err)
	}
	return keeper
}

// MemoryOvercommit returns the memory that placement may assign to guests, as a multiple of a host's own. It never waits.
func (n *Node) MemoryOvercommit() float64 { return n.Settings.Current().Overcommit }

// recordVGs is settings.Options.OpenVGs.
func (n *Node) recordVGs(ctx context.Context) ([]string, error) {
	known := n.Engine.Scope.VGs()
	claims := n.Engine.Settings().Claims
	takesRecords := func(vg lvm.VG) bool { return n.Engine.Scope.IsManaged(vg.Name) && claims[vg.Name] == nil }
	if known != nil && !slices.ContainsFunc(known, takesRecords) {
		return nil, nil
	}
	return n.Deps().SharedVGs().OpenVGs(ctx)
}

// withSettingsKey is settings.Options.WithKey. The hold looks like that of a lost command, so a restarted daemon releases it.
func (n *Node) withSettingsKey(ctx context.Context, use func(key string) error) error {
	key := fmt.Sprint("settings-", n.Now().UnixNano())
	leave, isAlone := n.Commands().Adopt(ctx, key)
	if !isAlone {
		return refuse.InUse("the key %s is in use", key)
	}
	defer leave()
	return use(key)
}
