package holders

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/san/lease"
)

// Where selects the host for an operation on a volume and gives the reason. In order of preference, that is the
// requested host (on), the holder, a host whose guest uses the volume, or the first live host in the VG. op defaults
// to api.OpWrite.
func (l *Locks) Where(ctx context.Context, name, op, on string) (api.Endpoint, error) {
	op = cmp.Or(op, api.OpWrite)
	switch op {
	case api.OpRead, api.OpWrite, api.OpResize, api.OpSnapshot, api.OpDelete:
	default:
		return api.Endpoint{}, api.Errorf(api.KindBadRequest, "unknown operation %q; use read, write, resize, snapshot or delete", op)
	}
	v, err := l.Catalog.Lookup(ctx, name)
	if err != nil {
		return api.Endpoint{}, err
	}
	hosts, err := l.Leases.Hosts(ctx, v.VG)
	if err != nil {
		return api.Endpoint{}, err
	}
	e := api.Endpoint{Volume: v.Name(), Op: op}
	if on != "" {
		on = canonicalName(hosts, on)
		find := up
		if l.Scope.Members(v.VG) != nil {
			find = member
		}
		h, err := find(v.VG, hosts, on)
		if err != nil {
			return api.Endpoint{}, err
		}
		return endpoint(e, h, api.ReasonExplicit, on+" was requested"), nil
	}
	seen := l.observe(ctx, v.VG, []model.Volume{v}, askNobody)[0]
	switch {
	case seen.Known == api.KnownUnknown:
		return api.Endpoint{}, api.Errorf(api.KindUnknown, "cannot determine who holds %s: %s%s", v.Name(), seen.Problem, unreachableNote(seen.Silent))
	case seen.Converting:
		return api.Endpoint{}, api.Errorf(api.KindUnknown, "the lock of %s is being converted; try again", v.Name())
	}
	found, err := l.holderFor(e, seen, hosts)
	if err != nil || found.Host != "" {
		return found, err
	}
	return l.idleHost(ctx, e, v, hosts)
}

// Lease is Show without the queries to the holders, so a host that does not answer cannot delay it.
func (l *Locks) Lease(ctx context.Context, name string) (api.Lock, error) {
	v, err := l.Catalog.Lookup(ctx, name)
	if err != nil {
		return api.Lock{}, err
	}
	return l.observe(ctx, v.VG, []model.Volume{v}, askNobody)[0].Lock, nil
}

// Holder returns the other host that alone holds the lock of a volume, or "" if there is none or that is unknown.
// Unlike Where, it reads nothing but the lock.
func (l *Locks) Holder(ctx context.Context, name string) string {
	v, err := l.Catalog.Lookup(ctx, name)
	if err != nil || !v.HasLock() {
		return ""
	}
	all, unread := l.Leases.HoldersAll(ctx, v.VG, []model.Volume{v})
	tolerate.Log(ctx, "read the holders of a lock", unread)
	holders := all[v.LockLV]
	if len(holders) != 1 || holders[0].Self || holders[0].State != model.HostLive {
		return ""
	}
	return holders[0].Host
}

// HeldByOthers reports whether a volume is locked, and the given host is certainly not among its holders.
func (l *Locks) HeldByOthers(ctx context.Context, v model.Volume, host string) bool {
	hosts, unread := l.Leases.Hosts(ctx, v.VG)
	tolerate.Log(ctx, "read the hosts of a lockspace", unread) // a host that is not known may be any holder
	host = canonicalName(hosts, host)
	if !slices.ContainsFunc(slices.Collect(maps.Values(hosts)), func(h lease.Host) bool { return h.Name == host }) {
		return false
	}
	holders, err := l.Leases.Holders(ctx, v)
	mayBeHost := func(h model.Holder) bool { return h.Host == "" || h.Host == host }
	return err == nil && len(holders) > 0 && !slices.ContainsFunc(holders, mayBeHost)
}

// holderFor selects the holder that runs the operation. Host is empty if the volume has no holder.
func (l *Locks) holderFor(e api.Endpoint, seen observedLock, hosts map[int]lease.Host) (api.Endpoint, error) {
	var sharing []api.LockHost
	for _, h := range seen.Hosts {
		switch {
		case h.Mode == string(model.ModeOff):
			continue
		case h.State != string(model.HostLive):
			silent := model.Holder{HostID: h.HostID, Host: h.Host, Mode: model.LockMode(h.Mode), State: model.HostState(h.State), FreeIn: h.FreeIn}
			return e, api.Errorf(api.KindHeld, "%s is held %s", e.Volume, silent.Text(l.Now()))
		case h.Mode == string(model.ModeEX):
			return endpoint(e, hosts[h.HostID], api.ReasonHolder, h.Host+" holds it exclusively"), nil
		}
		sharing = append(sharing, h)
	}
	if len(sharing) == 0 {
		return e, nil
	}
	names := make([]string, len(sharing))
	chosen := sharing[0]
	for i, h := range sharing {
		names[i] = h.Host
		if h.Self {
			chosen = h
		}
	}
	if len(sharing) > 1 && e.Op != api.OpRead {
		return e, api.Errorf(api.KindHeld, "%s is shared by %s; the %s operation requires exclusive access", e.Volume, strings.Join(names, ", "), e.Op)
	}
	return endpoint(e, hosts[chosen.HostID], api.ReasonHolder, chosen.Host+" holds it in shared mode"), nil
}

// idleHost selects the host for a volume that has no holder.
func (l *Locks) idleHost(ctx context.Context, e api.Endpoint, v model.Volume, hosts map[int]lease.Host) (api.Endpoint, error) {
	r := l.newRound(v.VG)
	r.hosts = hosts
	r.self(ctx)
	r.askAll(ctx)
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[id]
		name := h.Name
		if h.Self {
			name = ""
		}
		answer, asked := r.replies[name]
		if !asked || answer.err != nil || h.State != model.HostLive {
			continue
		}
		if local := answer.locks[v.ID.LV]; local.Use == api.UseGuest {
			return endpoint(e, h, api.ReasonGuest, fmt.Sprintf("guest %s uses it on %s, although no host holds its lock", strings.Join(local.Guests, ", "), h.Name)), nil
		}
	}
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[id]; h.State == model.HostLive && h.Name != "" {
			return endpoint(e, h, api.ReasonUp, "no host holds it; "+h.Name+" is the first live host in "+v.VG+unreachableNote(r.silent())), nil
		}
	}
	return e, api.Errorf(api.KindLocking, "the lockspace of %s has no live host", v.VG)
}

func endpoint(e api.Endpoint, h lease.Host, reason, text string) api.Endpoint {
	e.Host, e.HostID, e.Self, e.Reason, e.Text = h.Name, h.ID, h.Self, reason, text
	return e
}

func unreachableNote(silent []string) string {
	if len(silent) == 0 {
		return ""
	}
	return fmt.Sprintf(" (no response from %s)", strings.Join(silent, ", "))
}

// member finds a reachable member of a VG without lvmlockd.
func member(vg string, hosts map[int]lease.Host, name string) (lease.Host, error) {
	var names []string
	for _, h := range hosts {
		names = append(names, h.Name)
		switch {
		case h.Name == name && h.State == model.HostLive:
			return h, nil
		case h.Name == name:
			return h, api.Errorf(api.KindUnreachable, "%s is a member of %s but is not responding", name, vg)
		}
	}
	slices.Sort(names)
	return lease.Host{}, api.Errorf(api.KindNotFound, "%s is not a member of %s; members: %s", name, vg, strings.Join(names, ", "))
}

// up finds the one live host of that name in a lockspace.
func up(vg string, hosts map[int]lease.Host, name string) (lease.Host, error) {
	if err := whichHost(vg, hosts, name, 0); err != nil {
		return lease.Host{}, err
	}
	var names []string
	var found lease.Host
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[id]
		if h.Name == name && (found.ID == 0 || h.State != model.HostDead) {
			found = h
		}
		if h.Name != "" && h.State == model.HostLive {
			names = append(names, h.Name)
		}
	}
	switch found.State {
	case model.HostLive:
		return found, nil
	case model.HostDead:
		return found, api.Errorf(api.KindLocking,
			"%s is not active in the lockspace of %s: the host is down or has not started the lockspace (%s)",
			name, vg, api.Advise("vgchange --lockstart %s", vg))
	case model.HostFail:
		return found, api.Errorf(api.KindLocking, "%s is not renewing its leases in the lockspace of %s (sanlock: fail)", name, vg)
	case model.HostUnknown:
		return found, api.Errorf(api.KindLocking, "sanlock on this host has not yet determined whether %s is alive; try again in a minute", name)
	}
	return found, api.Errorf(api.KindNotFound, "host %s is not in the lockspace of %s; live hosts: %s", name, vg, strings.Join(names, ", "))
}
