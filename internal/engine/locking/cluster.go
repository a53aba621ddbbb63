package locking

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/san/lease"
)

// Cluster reports the hosts in the lockspaces of the managed VGs.
type Cluster struct {
	*env.Env
	Health  *health.Board
	Scope   *Scope
	Fencing *Fencing
	Locks   *Locks
}

// LiveHosts returns the live hosts of all lockspaces, including this one. With an error, the list may be incomplete.
// vgs limits the VGs whose hosts must be known.
func (cl *Cluster) LiveHosts(ctx context.Context, vgs ...string) ([]string, error) {
	live, _, err := cl.Membership(ctx, vgs...)
	return live, err
}

// LastHolder returns the host that last locked a volume, which may be this one, or "" if the lock has no history.
func (cl *Cluster) LastHolder(ctx context.Context, v model.Volume) (string, error) {
	history, ok := cl.Locks.For(v.VG).(OwnerHistory)
	if !ok || !v.HasLock() {
		return "", nil
	}
	host, self, err := history.LastOwner(ctx, v)
	if err != nil {
		return "", fmt.Errorf("cannot read which host last locked %s: %w", v.Name(), err)
	}
	if self && host != "" {
		return cl.Host, nil
	}
	return host, nil
}

// Membership is LiveHosts, and also returns the hosts that are dead in every lockspace that lists them, unless they
// were removed.
func (cl *Cluster) Membership(ctx context.Context, vgs ...string) (live, down []string, err error) {
	byVG, failed := cl.lockspaces(ctx)
	if len(vgs) > 0 || cl.onlyLUNsAreMissing(byVG) {
		failed = nil
	}
	for _, vg := range vgs {
		if byVG[vg] == nil && !cl.Scope.claimed(vg) {
			failed = errors.Join(failed, fmt.Errorf("cannot read the hosts of volume group %s; see 'virtlvm status'", vg))
		}
	}
	alive := map[string]bool{}
	for vg, hosts := range byVG {
		for _, h := range hosts {
			switch {
			case cl.Scope.Retired(vg, h):
			case h.Name != "":
				alive[h.Name] = alive[h.Name] || h.State != model.HostDead
			case h.State == model.HostDead:
			case len(vgs) == 0 || slices.Contains(vgs, vg):
				failed = errors.Join(failed, fmt.Errorf("the name of host_id %d in the lockspace of %s is unknown", h.ID, vg))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(alive)) {
		if alive[name] {
			live = append(live, name)
		} else if !generatedName(name) {
			down = append(down, name)
		}
	}
	return live, down, failed
}

// onlyLUNsAreMissing reports whether some lockspaces were read, and the VGs of all others lack a LUN, which may have had their
// leases. Such a VG contributes no hosts, like one that lacks all its LUNs.
func (cl *Cluster) onlyLUNsAreMissing(read map[string]map[int]lease.Host) bool {
	known := cl.Scope.KnownVGs()
	for _, vg := range cl.Scope.VGs() {
		if slices.Contains(known, vg.Name) && read[vg.Name] == nil && vg.MissingPVs == 0 {
			return false
		}
	}
	return len(read) > 0
}

// Off reports whether a host is certainly down: dead in every lockspace that lists it, or in none and fenced.
func (cl *Cluster) Off(ctx context.Context, host string) bool {
	hosts, err := cl.Hosts(ctx)
	if err != nil {
		return false
	}
	for _, h := range hosts[host] {
		if h.State != model.HostDead {
			return false
		}
	}
	return len(hosts[host]) > 0 || cl.Fencing.isFenced(ctx, host)
}

// Removed is Scope.Removed.
func (cl *Cluster) Removed(host string) bool { return cl.Scope.Removed(host) }

// lockspaces returns the hosts by VG and host ID. With an error, the result is partial.
func (cl *Cluster) lockspaces(ctx context.Context) (map[string]map[int]lease.Host, error) {
	ctx = view.Ensure(ctx)
	known := cl.Scope.VGs()
	byVG := map[string]map[int]lease.Host{}
	var failed error
	if known == nil { // unknown is not empty
		failed = api.Errorf(api.KindUnknown, "this host has not listed its volume groups yet; see %s", api.Advise("virtlvm status"))
	}
	for _, vg := range known {
		if ours, err := cl.Scope.Manages(vg.Name, vg.LockType); !ours || err != nil || cl.Scope.claimed(vg.Name) {
			continue
		}
		hosts, err := cl.Locks.Hosts(ctx, vg.Name)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		byVG[vg.Name] = hosts
	}
	return byVG, failed
}

// Hosts returns the named hosts by name and VG. With an error, the result is partial.
func (cl *Cluster) Hosts(ctx context.Context) (map[string]map[string]lease.Host, error) {
	byVG, failed := cl.lockspaces(ctx)
	all := map[string]map[string]lease.Host{}
	for vg, hosts := range byVG {
		for _, h := range hosts {
			if h.Name == "" {
				continue
			}
			if all[h.Name] == nil {
				all[h.Name] = map[string]lease.Host{}
			}
			if _, there := all[h.Name][vg]; there && h.State == model.HostDead {
				continue // sanlock still lists the host's previous ID
			}
			all[h.Name][vg] = h
		}
	}
	return all, failed
}

// generatedName reports whether a name is sanlock's default: a UUID, a dot and the start of the host name (sanlock(8)).
func generatedName(name string) bool {
	const uuid = 36
	return len(name) > uuid && name[uuid] == '.' && strings.Count(name[:uuid], "-") == 4
}

// CheckHostNames reports hosts that cannot be distinguished. Read errors are reported elsewhere.
func (cl *Cluster) CheckHostNames(ctx context.Context) {
	byVG, err := cl.lockspaces(ctx)
	tolerate.Log(ctx, "read the lockspaces", err)
	cl.Health.Set("host names", alarm.HostNames.If(ambiguousHosts(byVG, cl.Host), alarm.About{Name: "hosts"}))
}

// ambiguousHosts returns an error for duplicate host names or IDs, which prevent contacting a holder.
func ambiguousHosts(byVG map[string]map[int]lease.Host, self string) error {
	var wrong error
	ids, names := map[int]string{}, map[string]int{}
	reported := map[string]bool{}
	complain := func(format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if !reported[text] {
			reported[text] = true
			wrong = errors.Join(wrong, errors.New(text))
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		byID := map[string]lease.Host{}
		for id, h := range byVG[vg] {
			byID[fmt.Sprintf("%05d", id)] = h
		}
		for _, key := range slices.Sorted(maps.Keys(byID)) {
			h := byID[key]
			if h.State == model.HostDead || h.Name == "" {
				continue
			}
			if id, ok := names[h.Name]; ok && id != h.ID {
				complain("two hosts are named %s (host_id %d and %d), so guests cannot be migrated from or to them; set a unique our_host_name in /etc/sanlock/sanlock.conf on each host", h.Name, id, h.ID)
			}
			if name, ok := ids[h.ID]; ok && name != h.Name {
				complain("host_id %d is %s in one lockspace and %s in another (%s), so sanlock cannot detect which host has failed; set a unique host_id in /etc/lvm/lvmlocal.conf on each host", h.ID, name, h.Name, vg)
			}
			names[h.Name], ids[h.ID] = h.ID, h.Name
			if h.Self && h.Name != self && !generatedName(h.Name) {
				complain("this host is named %s in virtlvm but %s in sanlock (host_id %d); restart both virtlvmd and sanlock after changing our_host_name", self, h.Name, h.ID)
			}
		}
	}
	return wrong
}

// HostsWith returns the other live hosts. It fails if a host of the VG cannot be identified.
func (cl *Cluster) HostsWith(ctx context.Context, vg string) ([]string, error) {
	byVG, unread := cl.lockspaces(ctx)
	tolerate.Log(ctx, "read the lockspaces", unread)
	if byVG[vg] == nil { // new since the last full pass, or unreadable
		there, err := cl.Locks.Hosts(ctx, vg)
		if err != nil {
			return nil, err
		}
		byVG[vg] = there
	}
	names := map[string]bool{}
	for in, hosts := range byVG {
		for _, h := range hosts {
			switch {
			case h.Self, h.State == model.HostDead, h.Name == cl.Host:
			case h.Name != "":
				names[h.Name] = true
			case in == vg:
				return nil, fmt.Errorf("the name of host_id %d is unknown", h.ID)
			}
		}
	}
	return slices.Sorted(maps.Keys(names)), nil
}
