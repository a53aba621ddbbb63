package kinds

import (
	"context"
	"encoding/json"
	"strings"

	"virtlvm/internal/api"
)

// Place implements kit.Command: a volume moves where it is held; one that nobody holds,
// where a guest that has it as a disk is defined.
func (k volumeMove) Place(ctx context.Context, a api.MoveArgs) (string, error) {
	if a.Volume == "" || a.ToVG == "" && a.ToPool == "" {
		return "", nil // Plan says what is wrong; the lock alone is moved from anywhere
	}
	return k.homeOf(ctx, a.Volume), nil
}

// homeOf is the host that holds a volume, or else one that defines a guest with it; "" means this host.
func (d Deps) homeOf(ctx context.Context, volume string) string {
	if host := d.holderOf(ctx, volume); host != "" {
		return host
	}
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	if use, _ := d.Engine.Describe(ctx, v, "").Use(api.PartDisk); use.Host != d.Host {
		return use.Host
	}
	return ""
}

// Place implements kit.Command.
func (k guestMove) Place(ctx context.Context, a api.GuestMoveArgs) (string, error) {
	return k.hostOf(ctx, a.Guest)
}

// Place implements kit.Command.
func (k migrate) Place(ctx context.Context, a api.MigrateArgs) (string, error) {
	return k.hostOf(ctx, a.Guest)
}

// Place implements kit.Command.
func (k guestAttach) Place(ctx context.Context, a api.AttachArgs) (string, error) {
	return k.hostOf(ctx, a.Guest)
}

// Place implements kit.Command.
func (k guestDetach) Place(ctx context.Context, a api.DetachArgs) (string, error) {
	return k.hostOf(ctx, a.Guest)
}

// Place implements kit.Command: a snapshot is made where the volume is held. A file is made
// where it was asked for, or nowhere.
func (k volumeSnapshot) Place(ctx context.Context, a api.SnapshotArgs) (string, error) {
	if strings.HasPrefix(a.To, "/") {
		return "", nil
	}
	return k.holderOf(ctx, a.Volume), nil
}

// Place implements kit.Command.
func (k volumeErase) Place(ctx context.Context, args json.RawMessage) (string, error) {
	p, err := k.arguments(args)
	if err != nil {
		return "", nil //nolint:nilerr // Plan says what is wrong
	}
	return k.holderOf(ctx, p.Volume), nil
}

// Place implements kit.Command.
func (k volumeResize) Place(ctx context.Context, a api.ResizeArgs) (string, error) {
	return k.homeOf(ctx, a.Volume), nil // that host has the guest's secrets and backing files
}

// Place implements kit.Command: where the source is held, else where what is written over is.
func (k volumeCopy) Place(ctx context.Context, a api.CopyArgs) (string, error) {
	if host := k.holderOf(ctx, a.Source); host != "" {
		return host, nil
	}
	return k.holderOf(ctx, a.Destination), nil
}

// holderOf is the host that holds a volume, or whose guest uses it; "": none that is known.
func (d Deps) holderOf(ctx context.Context, volume string) string {
	where, err := d.Locks.Where(ctx, volume, api.OpWrite, "")
	if err != nil || where.Reason != api.ReasonHolder && where.Reason != api.ReasonGuest {
		return ""
	}
	return where.Host
}

// hostOf is where a guest runs, else where it is defined; "": here, or nowhere that is known.
func (d Deps) hostOf(ctx context.Context, guest string) (string, error) {
	_, running, err := d.guest(guest)
	if running || err != nil && api.KindOf(err) != api.KindNotFound {
		return "", nil //nolint:nilerr // Plan finds the same
	}
	here := err == nil
	hosts, _ := d.Engine.LiveHosts(ctx) // without others it is done here
	var defined []string
	for _, host := range hosts {
		var g api.GuestAnswer
		if host == d.Host || guest == "" || d.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{Name: guest}, &g) != nil {
			continue
		}
		switch {
		case g.Present && g.State != "unknown":
			return host, nil
		case g.Defined:
			defined = append(defined, host)
		}
	}
	switch {
	case here || len(defined) == 0:
		return "", nil
	case len(defined) > 1:
		return "", badRequest("guest %s is off, and defined on %s: say with --host which of them", guest, strings.Join(defined, " and "))
	}
	return defined[0], nil
}
