package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/running"
)

// Local finds guests on this host. A plan uses it only after Lookup has accepted this host's copy.
func (d Deps) Local() lookup.Host {
	return lookup.Host{
		Name: d.Host, Guests: d.Guests, Definitions: d.Definitions, Dir: d.Dirs.Definitions, Resolver: d.Resolver, Runs: running.RunsIn(d.Dirs.State),
		Shortcuts:      d.Shortcuts,
		BackupGivesWay: d.backupGivesWay,
		Tagged:         func(tag string) []model.Volume { return d.Engine.CachedTagged(tag) },
	}
}

// Lookup finds guests in the cluster.
func (d Deps) Lookup() lookup.Lookup {
	return lookup.Lookup{Host: d.Local(), Cluster: d.Engine, Locks: d.Locks, Peers: d.Peers, Registry: d.Registry}
}

// HostOf returns the host on which a command for a guest runs; "" means this one.
func (d Deps) HostOf(ctx context.Context, guest string) (string, error) {
	return d.Lookup().Place(ctx, guest)
}

// HomeOf is the host that holds a volume, or else one that defines a guest with it; "" means this host. It prefers the
// host with that guest's managed-save image.
func (d Deps) HomeOf(ctx context.Context, volume string) string {
	if host := d.HolderOf(ctx, volume); host != "" {
		return host
	}
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	content := d.Engine.Describe(ctx, v, "")
	use, saved := content.SavedUse()
	if !saved {
		use, _ = content.Use(api.PartDisk)
	}
	if use.Host == d.Host {
		return ""
	}
	return use.Host
}

// ReaderOf returns the host on which a volume can be read: its holder, or the host on which its guest is saved. It
// returns "" if any host will do.
func (d Deps) ReaderOf(ctx context.Context, volume string) string {
	if host := d.HolderOf(ctx, volume); host != "" {
		return host
	}
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	use, _ := d.Engine.Describe(ctx, v, "").SavedUse()
	return use.Host
}

// HolderOf returns the host that holds or uses a volume, or "" if none is known.
func (d Deps) HolderOf(ctx context.Context, volume string) string {
	where, err := d.Locks.Where(ctx, volume, api.OpWrite, "")
	if err != nil || where.Reason != api.ReasonHolder && where.Reason != api.ReasonGuest {
		return ""
	}
	return where.Host
}
