// Package lookup determines what a guest is now: its definition, disks, layers, state files and managed-save image,
// which host has them, and which hosts disagree. Every command finds its guest here. The rule is described in
// docs/development/current-guest.md.
package lookup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
)

// Cluster reports the hosts and volumes on the shared storage.
type Cluster interface {
	Membership(ctx context.Context, vgs ...string) (live, down []string, err error)
	Lookup(ctx context.Context, volume string) (model.Volume, error)
	LastHolder(ctx context.Context, v model.Volume) (string, error)
	CachedTagged(tag string) []model.Volume
}

// Registry provides the records of registered guests.
type Registry interface {
	Lookup(guest string) (registration.Entry, bool)
	CheckNotDeleted(uuid string) error
	Rescan(ctx context.Context)
	Refresh(ctx context.Context, guest string) error
}

// Lookup finds guests in the cluster.
type Lookup struct {
	Host
	Cluster  Cluster
	Locks    Locks
	Peers    api.Caller
	Registry Registry

	repeatsAnswers bool
}

func (l Lookup) registration(guest string) (registration.Entry, bool) {
	if guest == "" {
		return registration.Entry{}, false
	}
	return l.Registry.Lookup(guest)
}

func (l Lookup) isRegistered(guest string) bool {
	_, registered := l.registration(guest)
	return registered
}

// deleted reports whether a copy on this host is the remainder of a deleted guest.
func (l Lookup) deleted(c Copy) bool {
	return !c.Running() && l.Registry.CheckNotDeleted(c.UUID) != nil
}

// Place returns the host on which a command for a guest should run, or "" for this one. Errors that the command's plan
// finds as well are left to it.
func (l Lookup) Place(ctx context.Context, name string) (string, error) {
	g, err := l.Resolve(ctx, name)
	if err != nil {
		return "", nil //nolint:nilerr // see above
	}
	runningNamesake := slices.IndexFunc(g.namesakes, Copy.Running)
	if runningNamesake >= 0 && !g.Running() {
		return g.namesakes[runningNamesake].Host, nil
	}
	isChosenByRun := g.Running() && (g.Host == l.Name || runningNamesake < 0)
	if len(g.namesakes) > 0 && !isChosenByRun {
		return "", api.Errorf(api.KindBadRequest,
			"different guests are named %s on %s and %s; select one of the hosts with --host, or rename one with %s",
			name, g.Host, g.namesakes[0].Host, api.Advise("virsh domrename"))
	}

	local, _ := g.On(l.Name)
	isSameHere := !g.Running() && !g.Saved && local.same(g.Copy)
	if isSameHere || g.Host == l.Name {
		return "", nil
	}
	return g.Host, nil
}

// Resolve determines what a guest is now. It asks the other hosts unless the guest runs on this one. If different
// guests have the name, it prefers this host's. A guest is not found only if every live host has answered.
func (l Lookup) Resolve(ctx context.Context, name string) (Guest, error) {
	if name == "" {
		return Guest{}, api.NewError(api.KindBadRequest, "no guest is specified")
	}
	g, err := l.Identify(ctx, Query{Name: name})
	return g, g.Unconfirmed(err)
}

// Identify is Resolve for a guest whose UUID may be known. If no host that answers has the guest, it is not found, and the
// Guest reports the other hosts.
func (l Lookup) Identify(ctx context.Context, q Query) (Guest, error) {
	if !l.repeatsAnswers {
		return l.identify(ctx, q)
	}
	return view.Read(ctx, q, view.Stamp{}, func() (Guest, error) { return l.identify(ctx, q) })
}

// Once returns a Lookup whose Identify repeats an answer that is in the view. It is for the placement and the plan of a
// command, which follow each other at once, provided that the command asks again under its locks.
func (l Lookup) Once() Lookup {
	l.repeatsAnswers = true
	return l
}

func (l Lookup) identify(ctx context.Context, q Query) (Guest, error) {
	name := q.Name
	local, err := l.Copies(q)
	if err != nil {
		return Guest{}, err
	}
	local = slices.DeleteFunc(local, func(c Copy) bool {
		isNamesake := q.UUID != "" && c.UUID != q.UUID
		return isNamesake || l.deleted(c)
	})
	named, isNameRegistered := l.registration(name)
	switch {
	case len(local) > 0 && local[0].Running():
		local[0].Registered = l.isRegistered(local[0].UUID)
		return Guest{Copy: local[0], Origin: OriginRunning, Copies: local, asked: name, here: l.Name}, nil
	case len(local) > 0:
		q.UUID = local[0].UUID
	case isNameRegistered && q.UUID == "":
		q.UUID = named.UUID
	}
	g, err := l.collect(ctx, q, vgsOf(local))
	if err != nil {
		return g, err
	}
	if !l.isRegistered(g.UUID) && slices.ContainsFunc(g.Copies, func(c Copy) bool { return c.Registered }) {
		l.Registry.Rescan(ctx)
		g, err = l.collect(ctx, Query{Name: name, UUID: g.UUID}, vgsOf(local))
		if err != nil {
			return g, err
		}
	}
	if e, registered := l.registration(g.UUID); registered {
		l.chooseRegistered(ctx, &g, e)
	} else {
		l.choose(ctx, &g)
	}
	g.lockedElsewhere, g.unlocated = l.checkLeases(ctx, g.Name, Answers{Hosts: g.Hosts, Copies: g.Copies})
	return g, nil
}

// collect gathers the copies of one guest.
func (l Lookup) collect(ctx context.Context, q Query, vgs []string) (Guest, error) {
	q.Refresh = true
	all, err := l.Everywhere(ctx, q, vgs...)
	if err != nil {
		return Guest{}, err
	}
	if q.UUID == "" && len(all.Copies) > 0 {
		first := all.Copies[max(0, slices.IndexFunc(all.Copies, Copy.Running))]
		q.UUID = first.UUID
		if q.UUID != "" { // other hosts may have it under another name
			return l.collect(ctx, q, vgs)
		}
	}
	g := Guest{Copy: Copy{Name: q.Name, UUID: q.UUID}, Hosts: all.Hosts, asked: q.Name, here: l.Name}
	for _, c := range all.Copies {
		runsHereUnidentified := c.UUID == "" && c.Host == l.Name && c.Running()
		if c.UUID == q.UUID || q.UUID == "" || runsHereUnidentified {
			g.Copies = append(g.Copies, c)
		} else {
			g.namesakes = append(g.namesakes, c)
		}
	}
	if len(g.Copies) > 0 {
		return g, nil
	}
	where := "on any host"
	if err := all.Err(); err != nil {
		where = fmt.Sprintf("on any host that answers (%v)", err)
	}
	return g, notFound("guest %s is neither running nor defined %s; check the name with %s", q.Name, where, api.Advise("virtlvm list"))
}

// vgsOf lists the VGs of the disks of some copies.
func vgsOf(copies []Copy) (vgs []string) {
	for _, c := range copies {
		for _, d := range c.Disks {
			if name, ok := d.volume(); ok {
				vg, _, _ := strings.Cut(name, "/")
				vgs = append(vgs, vg)
			}
		}
	}
	return vgs
}

func byHost(a, b Copy) int { return cmp.Compare(a.Host, b.Host) }

// lastHolder returns the host that last locked a disk of a copy, or "".
func (l Lookup) lastHolder(ctx context.Context, c Copy) (string, error) {
	for _, d := range c.Disks {
		name, isVolume := d.volume()
		if !isVolume || !d.Writable {
			continue
		}
		v, err := l.Cluster.Lookup(ctx, name)
		if tolerate.Failed(err) {
			return "", err
		}
		if err != nil {
			continue
		}
		return l.Cluster.LastHolder(ctx, v)
	}
	return "", nil
}
