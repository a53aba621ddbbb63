// Package hosting implements the commands that decide where guests run, for one guest, a host or the whole cluster.
package hosting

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

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	c := cluster{d}
	return []deps.Type{
		{Name: api.KindGuestStart, Access: deps.Members, Preempts: true, Kind: deps.Typed(start{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestStop, Access: deps.Members, Kind: deps.Typed(stop{c}), Recovery: deps.OnlyRunState},
		{Name: api.KindGuestReboot, Access: deps.Members, Preempts: true, Kind: deps.Typed(reboot{c}), Recovery: deps.OnlyRunState},
		{
			Name: api.KindHostDrain, Access: deps.Members, Preempts: true, Kind: deps.Typed(drain{migrations(c, recordDrain)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostEvacuate, Access: deps.Members, Kind: deps.Typed(evacuate{c}), Recovery: deps.OnlyRunState},
		{
			Name: api.KindHostRestore, Access: deps.Members, Kind: deps.Typed(restore{migrations(c, recordRestore)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{Name: api.KindHostRemove, Access: deps.Root("remove a host"), Kind: deps.Direct(remove{c}), Recovery: deps.OnlyMetadata},

		{
			Name: api.KindClusterBalance, Access: deps.Members, Kind: deps.Typed(balance{migrations(c, nil)}),
			Recovery: deps.RecoveredAs(api.KindGuestMigrate),
		},
		{
			Name: api.KindClusterShutdown, Access: deps.Members, Preempts: true, Kind: deps.Typed(newShutdown(c)),
			Recovery: deps.OnlyRunState,
		},
		{Name: api.KindClusterStart, Access: deps.Members, Kind: deps.Typed(newStartup(c)), Recovery: deps.OnlyRunState},
	}
}

// cluster asks the hosts about guests.
type cluster struct{ deps.Deps }

// members are the live hosts, including this one. With an error, there may be more.
type members struct {
	names []string
	err   error
}

func (k cluster) members(ctx context.Context) members {
	names, err := k.Engine.LiveHosts(ctx)
	if !slices.Contains(names, k.Host) {
		names = append(names, k.Host)
	}
	return members{names, err}
}

// check refuses a host that the user has named, unless it is alive.
func (m members) check(host string) error {
	if slices.Contains(m.names, host) {
		return nil
	}
	return api.Errorf(api.KindNotFound, "host %q is unknown or down; the live hosts are %s", host, strings.Join(m.names, ", "))
}

// whereabouts is what the hosts know about a guest.
type whereabouts struct {
	answers map[string]lookup.Copy
	unknown error // why the guest may also run on a host without an answer
}

func (w whereabouts) hosts(with func(lookup.Copy) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.answers)), func(host string) bool { return !with(w.answers[host]) })
}

func (w whereabouts) running() []string {
	return w.hosts(lookup.Copy.Running)
}

func (w whereabouts) withImage() []string {
	return w.hosts(func(a lookup.Copy) bool { return a.Saved })
}

func (w whereabouts) defined() []string {
	return w.hosts(func(a lookup.Copy) bool { return a.Defined })
}

// savedOn returns the hosts that have a managed-save image of a guest from which it can resume. The record of a
// registered guest rules out outdated images, and speaks for a host that does not answer.
func (k cluster) savedOn(ctx context.Context, name string, w whereabouts) []string {
	hosts := w.withImage()
	e, _ := k.Registry.Lookup(name)
	if e.Guest == nil || len(hosts) == 0 && e.Guest.Run.SavedOn() == "" { // the hook reads the record again
		return hosts
	}
	k.Registry.Rescan(ctx)
	if e, _ = k.Registry.Lookup(name); e.Guest == nil || e.Guest.Run.Host.Name == "" {
		return hosts
	}
	last := e.Guest.Run.Host.Name
	if there, answered := w.answers[last]; there.Saved || !answered && e.Guest.Run.SavedOn() != "" {
		return []string{last}
	}
	return nil
}

// locate asks all live hosts.
func (k cluster) locate(ctx context.Context, q lookup.Query) whereabouts {
	all, err := k.Lookup().Everywhere(ctx, q)
	w := whereabouts{map[string]lookup.Copy{}, cmp.Or(all.Err(), err)}
	for _, host := range all.Answered {
		w.answers[host] = lookup.Copy{}
	}
	for _, c := range all.Copies {
		w.answers[c.Host] = c
	}
	return w
}

// query identifies a guest by UUID if that is known.
func query(name, uuid string) lookup.Query {
	if uuid == "" {
		return lookup.Query{Name: name}
	}
	return lookup.Query{UUID: uuid}
}

// ask returns the copy of one host, or the zero Copy.
func (k cluster) ask(ctx context.Context, host string, q lookup.Query) (lookup.Copy, error) {
	copies, err := k.Lookup().Ask(ctx, host, q)
	if len(copies) == 0 {
		return lookup.Copy{}, err
	}
	return copies[0], err
}

// checkStopped fails unless a guest that no answering host runs is certainly stopped. If a host is silent, the lock of
// a volume that the guest needs exclusively decides.
func (k cluster) checkStopped(ctx context.Context, name string, w whereabouts) error {
	if w.unknown == nil {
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
				_, answered := w.answers[h.Host]
				return !answered && h.Mode != string(model.ModeOff)
			}) {
				return nil
			}
		}
	}
	return deps.Undetermined("cannot determine whether guest %s is running: %s; see 'virtlvm host list'", name, api.OneLine(w.unknown.Error()))
}

// outdated reports whether a host's release predates these commands.
func (k cluster) outdated(ctx context.Context, host string) bool {
	return k.Placement().Survey(ctx, k.Peers, []string{host})[0].Outdated
}

func unknownGuest(name string) error {
	return api.Errorf(api.KindNotFound, "guest %q is neither running nor defined on any host that answers; see 'virtlvm guest list --all'", name)
}

// instance is a guest on one host, as virsh on the executor addresses it.
type instance struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid,omitempty"` // empty on an outdated host, which does not report it
	Host  string `json:"host,omitempty"`
	URI   string `json:"uri,omitempty"` // of an outdated host, which cannot be the executor
}

func (i instance) query() lookup.Query { return query(i.Guest, i.UUID) }

func (i instance) virsh(verb string, options ...string) []string {
	return append([]string{"virsh", "-c", cmp.Or(i.URI, "qemu:///system"), verb, "--domain", cmp.Or(i.UUID, i.Guest)}, options...)
}

// setAction returns the command that changes what libvirt does after an event, until the guest stops.
func (i instance) setAction(event, action string) []string {
	return i.virsh("set-lifecycle-action", "--type", event, "--action", action, "--live")
}
