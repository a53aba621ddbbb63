package kit

import (
	"context"
	"strings"

	"virtlvm/internal/api"
)

// HomeOf is the host that holds a volume, or else one that defines a guest with it; "" means this host.
func (d Deps) HomeOf(ctx context.Context, volume string) string {
	if host := d.HolderOf(ctx, volume); host != "" {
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

// HolderOf returns the host that holds or uses a volume, or "" if none is known.
func (d Deps) HolderOf(ctx context.Context, volume string) string {
	where, err := d.Locks.Where(ctx, volume, api.OpWrite, "")
	if err != nil || where.Reason != api.ReasonHolder && where.Reason != api.ReasonGuest {
		return ""
	}
	return where.Host
}

// HostOf returns the host that runs a guest, or else defines it. It returns "" for this host or an unknown guest.
func (d Deps) HostOf(ctx context.Context, guest string) (string, error) {
	_, running, err := d.FindGuest(guest)
	if running || err != nil && api.KindOf(err) != api.KindNotFound {
		return "", nil //nolint:nilerr // Plan finds the same
	}
	here := err == nil
	hosts, _ := d.Engine.LiveHosts(ctx) // on error, the command runs here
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
		return "", BadRequest("guest %s is shut off and defined on %s; select one of the hosts with --host", guest, strings.Join(defined, " and "))
	}
	return defined[0], nil
}
