package managedlv

import (
	"context"

	"virtlvm/internal/api"
)

// HolderOf returns the host that holds or uses a volume, or "" if none is known.
func (l Locking) HolderOf(ctx context.Context, volume string) string {
	where, err := l.Locks.Where(ctx, volume, api.OpWrite, "")
	isHolder := where.Reason == api.ReasonHolder || where.Reason == api.ReasonGuest
	if err != nil || !isHolder {
		return ""
	}
	return where.Host
}

// HomeOf is the host that holds a volume, or else one that defines a guest with it; "" means this host. It prefers the
// host with that guest's managed-save image.
func (l Locking) HomeOf(ctx context.Context, volume string) string {
	if host := l.HolderOf(ctx, volume); host != "" {
		return host
	}
	v, err := l.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	content := l.Engine.Describe(ctx, v, "")
	use, saved := content.SavedUse()
	if !saved {
		use, _ = content.Use(api.PartDisk)
	}
	if use.Host == l.Host {
		return ""
	}
	return use.Host
}

// ReaderOf returns the host on which a volume can be read: its holder, or the host on which its guest is saved. It
// returns "" if any host will do.
func (l Locking) ReaderOf(ctx context.Context, volume string) string {
	if host := l.HolderOf(ctx, volume); host != "" {
		return host
	}
	v, err := l.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	use, _ := l.Engine.Describe(ctx, v, "").SavedUse()
	return use.Host
}
