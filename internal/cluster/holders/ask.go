package holders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// queryTimeout limits one host's lock query, because a user is waiting for the result.
const queryTimeout = 5 * time.Second

// round caches the responses of the hosts about one VG. Hosts are queried on demand.
type round struct {
	l       *Locks
	vg      string
	replies map[string]reply   // by host name; "" is this host
	hosts   map[int]lease.Host // of the lockspace; see readHosts
	// hostsErr is set if sanlock could not list the hosts.
	hostsErr error
	// queriedAll is set once all known hosts have been queried, and knownErr if that list may be incomplete.
	queriedAll bool
	knownErr   error
}

// reply is the result of querying one host.
type reply struct {
	api.LocksAnswer
	locks map[string]api.LocalLock // by LV UUID
	err   error
}

func (l *Locks) newRound(vg string) *round { return &round{l: l, vg: vg, replies: map[string]reply{}} }

// readHosts reads which hosts are in the lockspace, once.
func (r *round) readHosts(ctx context.Context) {
	if r.hosts == nil && r.hostsErr == nil {
		r.hosts, r.hostsErr = r.l.Leases.Hosts(ctx, r.vg)
	}
}

// self queries this host.
func (r *round) self(ctx context.Context) reply {
	if s, done := r.replies[""]; done {
		return s
	}
	answer, err := r.l.Local.LocksHere(ctx, api.LocksQuery{VG: r.vg})
	r.replies[""] = index(answer, err)
	return r.replies[""]
}

// ask concurrently queries those hosts that have not been queried yet.
func (r *round) ask(ctx context.Context, names []string) {
	var unasked []string
	for _, name := range names {
		if _, done := r.replies[name]; !done && name != "" && name != r.l.Host && !slices.Contains(unasked, name) {
			unasked = append(unasked, name)
		}
	}
	if len(unasked) == 0 {
		return
	}
	r.readHosts(ctx)
	answers := r.l.askEach(ctx, r.vg, unasked)
	for name, s := range answers {
		if s.err == nil {
			s.err = r.checkIdentity(name, s.HostID)
		}
		r.replies[name] = s
	}
}

// askAll queries every known host.
func (r *round) askAll(ctx context.Context) {
	if r.queriedAll {
		return
	}
	r.queriedAll = true
	names := r.l.Scope.Members(r.vg)
	if names != nil {
		// Skip hosts that are fenced and unreachable: they hold nothing.
		r.readHosts(ctx)
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(r.hosts)), func(h lease.Host) bool { return h.Name == name && h.State == model.HostDead })
		})
	} else if r.l.Peers != nil {
		names, r.knownErr = r.l.Peers.Names(ctx)
	}
	r.ask(ctx, names)
}

func (l *Locks) askEach(ctx context.Context, vg string, names []string) map[string]reply {
	all := make(map[string]reply, len(names))
	if l.Peers == nil {
		for _, name := range names {
			all[name] = reply{err: api.Errorf(api.KindUnreachable, "%s is not a peer of this host; see %s",
				name, api.Advise("virtlvm peer authorize"))}
		}
		return all
	}
	group := l.Peers.Group(names).Within(queryTimeout)
	answers, missing := hosts.Ask(ctx, group, l.Peers, api.CallLocks, nil, api.LocksQuery{VG: vg})
	for _, answer := range answers {
		all[answer.Host] = index(answer.Value, nil)
	}
	for _, m := range missing {
		all[m.Host] = reply{err: m.Err}
	}
	return all
}

func index(answer api.LocksAnswer, err error) reply {
	s := reply{LocksAnswer: answer, locks: make(map[string]api.LocalLock, len(answer.Volumes)), err: err}
	for _, v := range answer.Volumes {
		switch model.LockMode(v.Mode) {
		case model.ModeOff, model.ModeSH, model.ModeEX:
			s.locks[v.UUID] = v
		default:
			s.err = errors.Join(err, fmt.Errorf("the response has an unknown lock mode %q", v.Mode))
		}
	}
	return s
}

// checkIdentity rejects a response that does not come from the lockspace member of that name. This happens if two hosts
// have the same name, or one has the address of another.
func (r *round) checkIdentity(name string, hostID int) error {
	if r.hostsErr != nil {
		return nil // rely on the name bound to its ssh key
	}
	return whichHost(r.vg, r.hosts, name, hostID)
}

// whichHost verifies that hostID is the only possibly live host with the given name. A hostID of 0 means that the host
// does not know its ID.
func whichHost(vg string, hosts map[int]lease.Host, name string, hostID int) error {
	var ids []int
	for id, h := range hosts {
		if h.Name == name && h.State != model.HostDead {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	switch {
	case len(ids) > 1:
		return api.Errorf(api.KindLocking, "two hosts in the lockspace of %s are named %s (host_id %d and %d); set a unique our_host_name in /etc/sanlock/sanlock.conf on each host", vg, name, ids[0], ids[1])
	case len(ids) == 1 && hostID != 0 && hostID != ids[0]:
		return api.Errorf(api.KindLocking, "the host that responds as %s has host_id %d in the lockspace of %s, but %s is host_id %d; correct [peers] hosts in virtlvm.toml, or our_host_name in /etc/sanlock/sanlock.conf on that host", name, hostID, vg, name, ids[0])
	}
	return nil
}

// complete reports whether every host that may hold a lock has answered.
func (r *round) complete() bool {
	if !r.queriedAll || r.knownErr != nil || r.hostsErr != nil || r.replies[""].err != nil {
		return false
	}
	for _, s := range r.replies {
		if s.err != nil {
			return false
		}
	}
	for _, h := range r.hosts {
		if _, asked := r.replies[h.Name]; !h.Self && h.State != model.HostDead && (!asked || h.Name == "") {
			return false
		}
	}
	return true
}

// silent lists the queried hosts that did not respond.
func (r *round) silent() []string {
	var names []string
	for name, s := range r.replies {
		if s.err == nil {
			continue
		}
		name = cmp.Or(name, r.l.Host)
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
