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
	"virtlvm/internal/peer/hosts"
)

// CallCopies asks a host for its copies.
var CallCopies = api.PeerCall[Query, answer]{Path: "/v1/peer/guest/copies"}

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
const UnknownHost = hosts.Unknown

// Err returns the reason why copies on live hosts may be missing.
func (a Hosts) Err() error {
	for _, host := range slices.Sorted(maps.Keys(a.Silent)) {
		return undetermined("cannot ask %s: %v", host, a.Silent[host])
	}
	return nil
}

// On returns the copy on a host, which is zero if it has none. answered is false if that is unknown.
func (a Answers) On(host string) (c Copy, answered bool) {
	c, _ = Guest{Copies: a.Copies}.On(host)
	return c, slices.Contains(a.Answered, host)
}

// Running returns the hosts that run the guest.
func (a Answers) Running() []string { return a.hostsWith(Copy.Running) }

// Defined returns the hosts that define the guest.
func (a Answers) Defined() []string { return a.hostsWith(func(c Copy) bool { return c.Defined }) }

// WithImage returns the hosts that have a managed-save image of the guest.
func (a Answers) WithImage() []string { return a.hostsWith(func(c Copy) bool { return c.Saved }) }

func (a Answers) hostsWith(matches func(Copy) bool) (names []string) {
	for _, c := range a.Copies {
		if matches(c) {
			names = append(names, c.Host)
		}
	}
	return slices.Compact(names)
}

// Differing lists the hosts whose disks are not those on the given host.
func (a Answers) Differing(from string) (hosts []string) {
	reference, _ := a.On(from)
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
	group := hosts.Others(ctx, l.Cluster, l.Name)
	for i := 0; group.Unlisted != nil && i < len(vgs); i++ {
		group = hosts.Others(ctx, l.Cluster, l.Name, vgs[i])
	}
	answers, missing := hosts.Each(ctx, group, func(ctx context.Context, host string) ([]Copy, error) { return l.Ask(ctx, host, q) })
	all := Answers{
		Hosts: Hosts{
			Answered: append([]string{l.Name}, answers.Hosts()...), Silent: missing.Except(hosts.Down).ByHost(), Down: group.Down,
		},
		Copies: slices.Concat(answers.Values()...),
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
	if err != nil {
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

// PeerRoute answers the lookups of other hosts.
func (l Lookup) PeerRoute() api.PeerRoute { return CallCopies.Handle(l.answer) }

// refreshTimeout bounds the installation of a definition, for which libvirt may first probe QEMU.
const refreshTimeout = 30 * time.Second

func (l Lookup) answer(ctx context.Context, caller string, q Query) (answer, error) {
	e, registered := l.registration(cmp.Or(q.UUID, q.Name))
	if registered && q.Refresh {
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

// LaterRun returns another host that runs a guest, or has run it since its definition on a host last changed, or "". For a guest
// without a registration, nothing else shows that the disks of that definition may be outdated.
func (l Lookup) LaterRun(ctx context.Context, uuid, host string) (string, error) {
	all, err := l.Everywhere(ctx, Query{UUID: uuid})
	if err != nil {
		return "", err
	}
	own, _ := Guest{Copies: all.Copies}.On(host)
	for _, other := range all.Copies {
		if other.Host != host && (other.Running() || other.LastRun.After(own.Modified)) {
			return other.Host, nil
		}
	}
	return "", all.Err()
}
