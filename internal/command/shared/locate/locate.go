// Package locate asks the live hosts where a guest runs or is defined, and which guests they run.
package locate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
)

// Locator asks the hosts about guests.
type Locator struct{ deps.Deps }

// Members are the live hosts, including this one. With an error, there may be more.
type Members struct {
	Names []string
	Err   error
}

// LiveHosts returns the hosts that are alive.
func (k Locator) LiveHosts(ctx context.Context) Members {
	names, err := k.Engine.LiveHosts(ctx)
	if !slices.Contains(names, k.Host) {
		names = append(names, k.Host)
	}
	return Members{names, err}
}

// Check refuses a host that the user has named, unless it is alive.
func (m Members) Check(host string) error {
	if slices.Contains(m.Names, host) {
		return nil
	}
	return api.Errorf(api.KindNotFound, "host %q is unknown or down; the live hosts are %s", host, strings.Join(m.Names, ", "))
}

// Whereabouts is what the hosts know about a guest.
type Whereabouts struct {
	Answers map[string]lookup.Copy
	Unknown error // why the guest may also run on a host without an answer
}

func (w Whereabouts) hosts(with func(lookup.Copy) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Answers)), func(host string) bool { return !with(w.Answers[host]) })
}

// Running returns the hosts that run the guest.
func (w Whereabouts) Running() []string {
	return w.hosts(lookup.Copy.Running)
}

// WithImage returns the hosts that have a managed-save image of the guest.
func (w Whereabouts) WithImage() []string {
	return w.hosts(func(a lookup.Copy) bool { return a.Saved })
}

// Defined returns the hosts that define the guest.
func (w Whereabouts) Defined() []string {
	return w.hosts(func(a lookup.Copy) bool { return a.Defined })
}

// SavedOn returns the hosts that have a managed-save image of a guest from which it can resume. The record of a
// registered guest rules out outdated images, and speaks for a host that does not answer.
func (k Locator) SavedOn(ctx context.Context, name string, w Whereabouts) []string {
	hosts := w.WithImage()
	e, _ := k.Registry.Lookup(name)
	if e.Guest == nil || len(hosts) == 0 && e.Guest.Run.SavedOn() == "" { // the hook reads the record again
		return hosts
	}
	k.Registry.Rescan(ctx)
	if e, _ = k.Registry.Lookup(name); e.Guest == nil || e.Guest.Run.Host.Name == "" {
		return hosts
	}
	last := e.Guest.Run.Host.Name
	if there, answered := w.Answers[last]; there.Saved || !answered && e.Guest.Run.SavedOn() != "" {
		return []string{last}
	}
	return nil
}

// Locate asks all live hosts.
func (k Locator) Locate(ctx context.Context, q lookup.Query) Whereabouts {
	all, err := k.Lookup().Everywhere(ctx, q)
	w := Whereabouts{map[string]lookup.Copy{}, cmp.Or(all.Err(), err)}
	for _, host := range all.Answered {
		w.Answers[host] = lookup.Copy{}
	}
	for _, c := range all.Copies {
		w.Answers[c.Host] = c
	}
	return w
}

// Query identifies a guest by UUID if that is known.
func Query(name, uuid string) lookup.Query {
	if uuid == "" {
		return lookup.Query{Name: name}
	}
	return lookup.Query{UUID: uuid}
}

// Ask returns the copy of one host, or the zero Copy.
func (k Locator) Ask(ctx context.Context, host string, q lookup.Query) (lookup.Copy, error) {
	copies, err := k.Lookup().Ask(ctx, host, q)
	if len(copies) == 0 {
		return lookup.Copy{}, err
	}
	return copies[0], err
}

// CheckStopped fails unless a guest that no answering host runs is certainly stopped. If a host is silent, the lock of
// a volume that the guest needs exclusively decides.
func (k Locator) CheckStopped(ctx context.Context, name string, w Whereabouts) error {
	if w.Unknown == nil {
		return nil
	}
	if dom, _ := k.Local().Defined(name); dom != nil { //nolint:errcheck // the guest then does not count as stopped
		for _, disk := range dom.Disks {
			v, ours, _ := k.VolumeOf(ctx, dom, disk) //nolint:errcheck // the guest then does not count as stopped
			if !ours || disk.Role.Mode() != model.ModeEX || v.HasTag(model.TagShared) {
				continue
			}
			lock, err := k.Locks.Show(ctx, v.Name())
			if err == nil && lock.Known == api.KnownLease && !lock.Converting && !slices.ContainsFunc(lock.Hosts, func(h api.LockHost) bool {
				_, answered := w.Answers[h.Host]
				return !answered && h.Mode != string(model.ModeOff)
			}) {
				return nil
			}
		}
	}
	return deps.Undetermined("cannot determine whether guest %s is running: %s; see 'virtlvm host list'", name, api.OneLine(w.Unknown.Error()))
}
