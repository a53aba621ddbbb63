package holders

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// HostList lists the lockspace members and the configured peers, with their sanlock state, locks and daemon
// information. A host that differs between lockspaces has one row for each.
func (l *Locks) HostList(ctx context.Context) ([]api.Host, error) {
	vgs, err := l.Catalog.ManagedVGs(ctx, "")
	if err != nil {
		return nil, err
	}
	rows := map[rowKey]*api.Host{}
	unread := map[string]error{}
	for _, vg := range vgs {
		if l.Scope.Members(vg) != nil {
			continue
		}
		hosts, err := l.Leases.Hosts(ctx, vg)
		if err != nil {
			unread[vg] = err
			continue
		}
		held, err := l.heldBy(ctx, vg)
		for _, h := range hosts {
			if !l.Scope.Retired(vg, h) {
				l.addHost(rows, vg, h, held, err)
			}
		}
	}
	l.addPeers(ctx, rows)
	l.addMembers(ctx, rows, vgs)
	unreadVGs := slices.Sorted(maps.Keys(unread))
	if len(rows) == 0 && len(unread) > 0 {
		return nil, unread[unreadVGs[0]]
	}
	for _, vg := range unreadVGs {
		l.addUnread(rows, vg, unread[vg])
	}
	all := make([]api.Host, 0, len(rows))
	for _, row := range rows {
		all = append(all, *row)
	}
	slices.SortFunc(all, func(a, b api.Host) int {
		return cmp.Or(cmp.Compare(a.HostID, b.HostID), cmp.Compare(a.Name, b.Name), cmp.Compare(a.State, b.State))
	})
	clashes(all)
	l.helloAll(ctx, all)
	return all, nil
}

type rowKey struct {
	id    int
	name  string
	state model.HostState
}

// count is the number of volumes in each mode.
type count struct{ exclusive, shared int }

// heldBy counts the locks of each host in a VG.
func (l *Locks) heldBy(ctx context.Context, vg string) (map[int]count, error) {
	vols, err := l.Catalog.Inventory(ctx, vg)
	if err != nil {
		return nil, err
	}
	leases, err := l.Leases.HoldersAll(ctx, vg, vols)
	if err != nil {
		return nil, err
	}
	held := map[int]count{}
	for _, holders := range leases {
		for _, h := range holders {
			n := held[h.HostID]
			if h.Mode == model.ModeEX {
				n.exclusive++
			} else {
				n.shared++
			}
			held[h.HostID] = n
		}
	}
	return held, nil
}

func (l *Locks) addHost(rows map[rowKey]*api.Host, vg string, h lease.Host, held map[int]count, heldErr error) {
	k := rowKey{h.ID, h.Name, h.State}
	row := rows[k]
	if row == nil {
		name := h.Name
		if name == "" {
			name = fmt.Sprintf("host_id %d", h.ID)
		}
		row = &api.Host{Name: name, HostID: h.ID, Self: h.Self, State: string(h.State), Age: -1}
		rows[k] = row
	}
	row.VGs = append(row.VGs, vg)
	if h.LastLive > 0 {
		row.Age = max(row.Age, int(l.Monotonic()/time.Second)-h.LastLive, 0)
	}
	row.FreeIn = max(row.FreeIn, h.FreeIn)
	n := held[h.ID]
	if h.State == model.HostDead {
		n = count{}
	}
	if heldErr != nil {
		row.Exclusive, row.Shared = -1, -1
		row.Problem = "cannot list its volumes: " + heldErr.Error()
	}
	if row.Exclusive >= 0 {
		row.Exclusive += n.exclusive
		row.Shared += n.shared
	}
}

// addPeers adds the configured hosts that share no lockspace with this host.
func (l *Locks) addPeers(ctx context.Context, rows map[rowKey]*api.Host) {
	if l.Peers == nil {
		return
	}
	names, err := l.Peers.Names(ctx)
	if err != nil {
		l.Log.Debug("cannot list all peers", "err", err)
	}
	known := map[string]bool{}
	for k := range rows {
		known[k.name] = true
	}
	for _, name := range names {
		if !known[name] && !l.Scope.Removed(name) {
			rows[rowKey{0, name, ""}] = &api.Host{Name: name, VGs: []string{}, Age: -1}
		}
	}
}

// addMembers adds the members of VGs without lvmlockd, which are unknown to sanlock, with their reported claims and
// their fenced status on this host.
func (l *Locks) addMembers(ctx context.Context, rows map[rowKey]*api.Host, vgs []string) {
	named := func(name string) (found []*api.Host) {
		for k, row := range rows {
			if k.name == name && k.state != model.HostDead {
				found = append(found, row)
			}
		}
		return found
	}
	for _, vg := range vgs {
		members := l.Scope.Members(vg)
		if len(members) == 0 {
			continue
		}
		reply := l.claims(ctx, vg, members)
		for _, name := range members {
			if len(named(name)) == 0 {
				rows[rowKey{0, name, ""}] = &api.Host{Name: name, Self: name == l.Host, VGs: []string{}, Age: -1}
			}
			for _, row := range named(name) {
				row.VGs = append(row.VGs, vg)
				addClaims(row, reply[name])
			}
		}
	}
	for _, f := range l.Fencing.FencedHosts() {
		for _, row := range named(f.Host) {
			row.Problem = fmt.Sprintf("declared fenced by %s at %s; while unreachable, it does not block this host from using volume groups without lvmlockd", f.By, time.UnixMilli(f.At).Local().Format(time.DateTime))
		}
	}
}

// addUnread reports an unreadable lockspace in the row of this host. Its members and their locks are unknown.
func (l *Locks) addUnread(rows map[rowKey]*api.Host, vg string, err error) {
	var row *api.Host
	for k, other := range rows {
		if other.Self && k.state != model.HostDead {
			row = other
		}
	}
	if row == nil {
		row = &api.Host{Name: l.Host, Self: true, VGs: []string{}, Age: -1}
		rows[rowKey{0, l.Host, ""}] = row
	}
	row.Exclusive, row.Shared = -1, -1
	if row.Problem != "" {
		row.Problem += "; "
	}
	row.Problem += fmt.Sprintf("cannot list the hosts in the lockspace of %s: %v", vg, err)
}

// claims queries the members of a VG without lvmlockd for their claims.
func (l *Locks) claims(ctx context.Context, vg string, members []string) map[string]reply {
	others := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == l.Host })
	all := l.askEach(ctx, vg, others)
	all[l.Host] = index(l.Local.LocksHere(ctx, api.LocksQuery{VG: vg}))
	return all
}

// addClaims counts the claims that a host reported. Those of an unreachable host are unknown.
func addClaims(row *api.Host, s reply) {
	if s.err != nil {
		row.Exclusive, row.Shared = -1, -1
	}
	if row.Exclusive < 0 {
		return
	}
	for _, lock := range s.locks {
		switch modeOf(lock) {
		case model.ModeEX:
			row.Exclusive++
		case model.ModeSH:
			row.Shared++
		case model.ModeOff:
		}
	}
}

// clashes flags hosts that have the same name.
func clashes(all []api.Host) {
	ids := map[string]map[int]bool{}
	for _, h := range all {
		if h.State != string(model.HostDead) && h.HostID != 0 {
			if ids[h.Name] == nil {
				ids[h.Name] = map[int]bool{}
			}
			ids[h.Name][h.HostID] = true
		}
	}
	for i := range all {
		if two := slices.Sorted(maps.Keys(ids[all[i].Name])); len(two) > 1 {
			all[i].Problem = fmt.Sprintf("host_id %d and %d have the same name; set a unique our_host_name in /etc/sanlock/sanlock.conf on each host", two[0], two[1])
		}
	}
}

// helloAll queries the daemon of every host that may be up.
func (l *Locks) helloAll(ctx context.Context, all []api.Host) {
	var names []string
	for _, h := range all {
		if !h.Self && h.State != string(model.HostDead) && api.CheckHostName(h.Name) == nil {
			names = append(names, h.Name)
		}
	}
	var group hosts.Group
	if l.Peers != nil {
		group = l.Peers.Group(api.SortedSet(names)).Within(2 * queryTimeout)
	}
	heard, missing := hosts.Each(ctx, group, l.hello)

	for i := range all {
		h := &all[i]
		if h.State == string(model.HostDead) {
			continue
		}
		h.Daemon, _ = heard.Of(h.Name)
		if h.Self {
			h.Daemon = &api.HostDaemon{Version: l.Version, Drained: l.Drained != nil && l.Drained()}
		}
		if err := missing.Of(h.Name); err != nil && h.Problem == "" {
			h.Problem = err.Error()
		}
	}
}

// hello sends two requests, because the first may include connection setup.
func (l *Locks) hello(ctx context.Context, name string) (*api.HostDaemon, error) {
	var d *api.HostDaemon
	for range 2 {
		began := l.Now()
		answer, err := api.CallHello.Do(ctx, l.Peers, name, api.None{})
		if err != nil {
			return nil, err
		}
		took := l.Now().Sub(began)
		d = &api.HostDaemon{Version: answer.Version.Version, Latency: took, Clock: answer.Now.Sub(began.Add(took / 2)), Drained: answer.Drained, Lacks: append([]string(nil), answer.Version.Lacks()...)}
	}
	return d, nil
}
