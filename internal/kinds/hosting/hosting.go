// Package hosting implements the commands that decide where guests run: guest.start, guest.stop, host.drain and
// host.restore.
package hosting

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/guests"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
)

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	c := cluster{d}
	return map[string]command.Kind{
		api.KindGuestStart:  kit.Typed(start{c}),
		api.KindGuestStop:   kit.Typed(stop{c}),
		api.KindHostDrain:   kit.Typed(drain{newBatch(c, recordDrain)}),
		api.KindHostRestore: kit.Typed(restore{newBatch(c, recordRestore)}),
	}
}

// cluster asks the hosts about guests.
type cluster struct{ kit.Deps }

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
	return api.NewError(api.KindNotFound, fmt.Sprintf("host %q is unknown or down; the live hosts are %s", host, strings.Join(m.names, ", ")))
}

// whereabouts is what the hosts know about a guest.
type whereabouts struct {
	answers map[string]api.GuestAnswer
	unknown error // why the guest may also run on a host without an answer
}

func (w whereabouts) hosts(with func(api.GuestAnswer) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.answers)), func(host string) bool { return !with(w.answers[host]) })
}

func (w whereabouts) running() []string {
	return w.hosts(func(a api.GuestAnswer) bool { return a.Present })
}

func (w whereabouts) withImage() []string {
	return w.hosts(func(a api.GuestAnswer) bool { return a.Saved })
}

func (w whereabouts) defined() []string {
	return w.hosts(func(a api.GuestAnswer) bool { return a.Defined })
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

// locate asks all members in parallel.
func (k cluster) locate(ctx context.Context, m members, q api.GuestQuery) whereabouts {
	w := whereabouts{map[string]api.GuestAnswer{}, m.err}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, host := range m.names {
		asked.Go(func() {
			a, err := k.ask(ctx, host, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				w.unknown = fmt.Errorf("cannot ask %s: %w", host, err)
				return
			}
			w.answers[host] = a
		})
	}
	asked.Wait()
	return w
}

// query identifies a guest by UUID if that is known.
func query(name, uuid string) api.GuestQuery {
	if uuid == "" {
		return api.GuestQuery{Name: name}
	}
	return api.GuestQuery{UUID: uuid}
}

func (k cluster) ask(ctx context.Context, host string, q api.GuestQuery) (a api.GuestAnswer, err error) {
	if host != k.Host {
		err = k.Peers.Call(ctx, host, api.RoutePeerGuest, q, &a)
		return a, err
	}
	snap, err := k.Guests.Observe()
	if err != nil {
		return a, err
	}
	a.Present = snap.Liveness(q.UUID, q.Name) != guests.Gone
	all, _ := k.Definitions() // a running guest must be found without them; placement reports the error
	for _, d := range all {
		if d.Name == q.Name || q.UUID != "" && d.UUID == q.UUID {
			a.Defined, a.Saved = true, d.Saved
		}
	}
	return a, nil
}

// checkStopped fails unless a guest that no answering host runs is certainly stopped. If a host is silent, the lock of
// a volume that the guest needs exclusively decides.
func (k cluster) checkStopped(ctx context.Context, name string, w whereabouts) error {
	if w.unknown == nil {
		return nil
	}
	if dom, _ := k.Defined(name); dom != nil {
		for _, disk := range dom.Disks {
			v, ours, _ := k.VolumeOf(ctx, dom, disk)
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
	return kit.Undetermined("cannot determine whether guest %s is running: %s; see 'virtlvm host list'", name, kit.OneLine(w.unknown.Error()))
}

// outdated reports whether a host's release predates these commands.
func (k cluster) outdated(ctx context.Context, host string) bool {
	return k.Placement().Survey(ctx, k.Peers, []string{host})[0].Outdated
}

func unknownGuest(name string) error {
	return api.NewError(api.KindNotFound, fmt.Sprintf("guest %q is neither running nor defined on any host that answers; see 'virtlvm guest list --all'", name))
}

// instance is a guest on one host, as virsh on the executor addresses it.
type instance struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid,omitempty"` // empty on an outdated host, which does not report it
	Host  string `json:"host,omitempty"`
	URI   string `json:"uri,omitempty"` // of an outdated host, which cannot be the executor
}

func (i instance) query() api.GuestQuery { return query(i.Guest, i.UUID) }

func (i instance) virsh(verb string) [][]string {
	return [][]string{{"virsh", "-c", cmp.Or(i.URI, "qemu:///system"), verb, "--domain", cmp.Or(i.UUID, i.Guest)}}
}
