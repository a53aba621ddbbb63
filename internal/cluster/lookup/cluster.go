package lookup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
)

// CallCopies asks a host for its copies.
var CallCopies = api.PeerCall[Query, answer]{Path: "/v1/peer/guest/copies", Feature: api.FeatureLifecycle}

// answer is the response of CallCopies.
type answer struct {
	Copies []Copy    `json:"copies"`
	Now    time.Time `json:"now"` // by the clock that the times in Copies refer to
}

// Answers are the copies of all hosts.
type Answers struct {
	Hosts
	Copies []Copy // sorted by host
}

// Hosts is the outcome of asking all hosts.
type Hosts struct {
	// Answered lists the hosts that answered, including this one.
	Answered []string
	// Silent contains the live hosts that did not answer. UnknownHost stands for those that could not be listed.
	Silent map[string]error
	// Down lists the hosts whose leases have expired.
	Down []string
}

// UnknownHost is the name of a host that cannot be identified.
const UnknownHost = "an unidentified host"

// Err returns the reason why copies on live hosts may be missing.
func (a Hosts) Err() error {
	for _, host := range slices.Sorted(maps.Keys(a.Silent)) {
		return undetermined("cannot ask %s: %v", host, a.Silent[host])
	}
	return nil
}

// Differing lists the hosts whose disks are not those on the given host.
func (a Answers) Differing(from string) (hosts []string) {
	reference, _ := Guest{Copies: a.Copies}.On(from)
	for _, c := range a.Copies {
		if len(differences(c, reference)) > 0 {
			hosts = append(hosts, c.Host)
		}
	}
	return hosts
}

// byGuest groups the copies by UUID or, without one, by name.
func (a Answers) byGuest() map[string][]Copy {
	guests := map[string][]Copy{}
	for _, c := range a.Copies {
		key := cmp.Or(c.UUID, c.Name)
		guests[key] = append(guests[key], c)
	}
	return guests
}

// Everywhere asks all hosts in parallel. It suffices to know the hosts of one of vgs. The error is that of this host.
func (l Lookup) Everywhere(ctx context.Context, q Query, vgs ...string) (Answers, error) {
	live, down, err := l.Cluster.Membership(ctx)
	for i := 0; err != nil && i < len(vgs); i++ {
		live, down, err = l.Cluster.Membership(ctx, vgs[i])
	}
	all := Answers{Hosts: Hosts{Silent: map[string]error{}, Down: down, Answered: []string{l.Name}}}
	if err != nil {
		all.Silent[UnknownHost] = err
	}
	type reply struct {
		copies []Copy
		err    error
	}
	live = slices.DeleteFunc(live, func(host string) bool { return host == l.Name })
	for i, r := range env.Map(live, func(host string) (r reply) {
		r.copies, r.err = l.Ask(ctx, host, q)
		return r
	}) {
		if all.Copies = append(all.Copies, r.copies...); r.err != nil {
			all.Silent[live[i]] = r.err
		} else {
			all.Answered = append(all.Answered, live[i])
		}
	}
	here, err := l.answer(ctx, l.Name, q) // last, to see the edits that the others have just stored
	all.Copies = append(all.Copies, here.Copies...)
	slices.SortStableFunc(all.Copies, byHost)
	return all, errors.Join(err, ctx.Err())
}

// Ask returns the copies of one host. It converts their times to this host's clock, so the clocks need not be
// synchronised.
func (l Lookup) Ask(ctx context.Context, host string, q Query) ([]Copy, error) {
	if host == l.Name {
		here, err := l.answer(ctx, host, q)
		return here.Copies, err
	}
	asked := time.Now()
	a, err := CallCopies.Do(ctx, l.Peers, host, q)
	if api.Outdated(err) {
		return l.askOlder(ctx, host, q)
	} else if err != nil {
		return nil, err
	}
	skew := ClockSkew(asked, a.Now, time.Now())
	for i := range a.Copies {
		c := &a.Copies[i]
		c.Host = host
		for _, t := range []*time.Time{&c.LastRun, &c.Modified} {
			if !t.IsZero() {
				*t = t.Add(skew)
			}
		}
	}
	return a.Copies, nil
}

// ClockSkew returns how far this host's clock is ahead of one that showed remote between a request and its reply. If the
// clocks may agree, it assumes so: otherwise the delay of a reply would make that host's copy seem more recent.
func ClockSkew(asked, remote, answered time.Time) time.Duration {
	if remote.Before(asked) || remote.After(answered) {
		return answered.Sub(remote)
	}
	return 0
}

// askOlder asks a host whose release predates CallCopies. It reports neither disks nor, for a name, the UUID.
func (l Lookup) askOlder(ctx context.Context, host string, q Query) ([]Copy, error) {
	for _, by := range []api.GuestQuery{{UUID: q.UUID}, {Name: q.Name}} {
		if by == (api.GuestQuery{}) {
			continue
		}
		a, err := api.CallGuest.Do(ctx, l.Peers, host, by)
		if err != nil {
			return nil, err
		}
		c := Copy{Host: host, Name: q.Name, UUID: by.UUID, Defined: a.Defined, Saved: a.Saved}
		if a.Present {
			c.State = a.State
		}
		if a.Present || a.Defined {
			return []Copy{c}, nil
		}
	}
	return nil, nil
}

// PeerRoute answers the lookups of other hosts.
func (l Lookup) PeerRoute() api.PeerRoute { return CallCopies.Handle(l.answer) }

// refreshTimeout bounds the installation of a definition, for which libvirt may first probe QEMU.
const refreshTimeout = 30 * time.Second

func (l Lookup) answer(ctx context.Context, caller string, q Query) (answer, error) {
	if e, registered := l.registration(cmp.Or(q.UUID, q.Name)); registered && q.Refresh {
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		// The host's status shows a failure, and the copy then differs from the record.
		tolerate.Log(ctx, "update a guest from its record", l.Registry.Refresh(ctx, e.UUID))
	}
	copies, err := l.Copies(q)
	copies = slices.DeleteFunc(copies, l.deleted)
	for i, c := range copies {
		copies[i].Registered = l.isRegistered(c.UUID)
	}
	if q.Brief && caller != l.Name {
		copies = slices.DeleteFunc(copies, func(c Copy) bool { return c.Registered && !c.Running() && !c.Saved })
	}
	return answer{copies, time.Now()}, err
}
