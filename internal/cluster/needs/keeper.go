// Package needs makes the secrets and network filters of registered guests follow them. docs/development/needs.md has the rules.
//
// A host only ever adds to its own libvirt. It surveys the copies of all hosts when the needs, its own files or the hosts change,
// and fetches what it lacks if those copies agree. A secret's value is only in the answer to that fetch.
package needs

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

const (
	// pause is the time between two passes. An idle one only looks at the times of two directories.
	pause = 5 * time.Second
	// shortPause is the least time between two rounds, of which each can cause one on the other hosts.
	shortPause = 500 * time.Millisecond
	// longPause is the longest time before a failed round is repeated, and that between two looks at the hosts.
	longPause = time.Minute
	// callTimeout keeps a host that does not answer from delaying the copies of the others.
	callTimeout = 10 * time.Second
)

// Libvirt is the part of rpc.Virt that a Keeper uses.
type Libvirt interface {
	Passphrase(ctx context.Context, e api.Encryption) ([]byte, error)
	EphemeralSecrets(ctx context.Context) ([]objects.Secret, error)
	AddSecret(ctx context.Context, uuid, xml string) error
	SetSecretValue(ctx context.Context, uuid string, value []byte, check func() error) error
	AddFilter(ctx context.Context, name, xml string) error
	AddNetwork(ctx context.Context, name, xml string) error
	AutostartNetwork(ctx context.Context, name string) error
	StartNetwork(ctx context.Context, name string) error
}

// Options are the dependencies of a Keeper.
type Options struct {
	Host     string
	Files    objects.Files
	StateDir string
	Libvirt  Libvirt
	Peers    api.Caller
	Uptime   func() time.Duration
	// Entries does no I/O. Discover fails if it may lack some guests.
	Entries  func() []registration.Entry
	Discover func(context.Context) error
	// Hosts returns all hosts, including this one.
	Hosts func(context.Context) hosts.Group
	// Removed answers from the latest survey of the VGs, and RemovedNow lists them.
	Removed    func(host string) bool
	RemovedNow func(ctx context.Context, host string) (bool, error)
	// Copied is called for each object that arrives.
	Copied func(ref objects.Ref, from string)
}

// Keeper keeps the secrets and filters of this host complete. It is safe for concurrent use, except for Pass.
type Keeper struct {
	Options
	// Wake is raised when the next pass should not wait.
	Wake env.Flag

	turn       *semaphore.Weighted // of a round
	isOutdated atomic.Bool         // another host has changed its copies
	problems   atomic.Pointer[[]*alarm.Problem]
	memory     memory
	prints     sync.Map // of fingerprint, by UUID

	parsing sync.Mutex
	parsed  map[string][]objects.Ref // by the digest of a definition

	last lastRound
}

// lastRound is what Pass has found at its last round.
type lastRound struct {
	demand Demand
	files  dirstamp.Paths
	hosts  []string
	// uninformed are the live hosts that have not heard of a change of this host's files.
	uninformed []string
	// backoff is the time before the round is repeated, or 0 if it has left nothing to do.
	backoff time.Duration
	// nextAt is the uptime of that repetition, or of the next look at the hosts. No round begins before restsUntil.
	nextAt, restsUntil time.Duration
}

// New returns a Keeper. It does no I/O.
func New(o Options) *Keeper {
	return &Keeper{Options: o, Wake: make(env.Flag, 1), turn: semaphore.NewWeighted(1), memory: memoryIn(o.StateDir)}
}

// Pass makes a round if anything has changed, and returns the pause before the next pass.
func (k *Keeper) Pass(ctx context.Context) time.Duration {
	if rest := k.last.restsUntil - k.Uptime(); rest > 0 {
		return rest
	}
	demand := k.Demand()
	if len(demand.Needs) == 0 {
		k.problems.Store(nil)
		k.forgetUnneeded(ctx, demand, nil)
		k.last = lastRound{}
		return task.UntilTick(ctx, longPause)
	}

	files := dirstamp.OfPaths(string(k.Files), objects.SecretDir, objects.FilterDir)
	hasNewFiles := !files.Matches(k.last.files)
	hasChanged := k.isOutdated.Swap(false) || hasNewFiles || !demand.equal(k.last.demand)
	if !hasChanged && k.Uptime() < k.last.nextAt {
		return task.UntilTick(ctx, pause)
	}
	group := k.Hosts(task.TickView(ctx))
	if !hasChanged && k.last.backoff == 0 && slices.Equal(group.Names, k.last.hosts) {
		k.last.nextAt = k.Uptime() + longPause
		return task.UntilTick(ctx, pause)
	}

	uninformed := k.last.uninformed
	if hasNewFiles {
		uninformed = group.Names
	}
	report, err := k.round(ctx, group, demand, mode{informs: uninformed})
	tolerate.Log(ctx, "compare the secrets and network filters of the hosts", err)
	silent := report.Missing.Except(hosts.Down)
	if err == nil {
		uninformed = slices.DeleteFunc(slices.Clone(uninformed), func(host string) bool { return silent.Of(host) == nil })
	}

	next := lastRound{demand: demand, files: files, hosts: group.Names, uninformed: uninformed}
	next.restsUntil = k.Uptime() + shortPause
	next.nextAt = k.Uptime() + longPause
	hasFailed := slices.ContainsFunc(report.Findings, func(f Finding) bool { return f.State == Failed })
	if err != nil || len(silent) > 0 || hasFailed {
		next.backoff = min(max(2*k.last.backoff, time.Second), longPause)
		next.nextAt = k.Uptime() + next.backoff
	}
	k.last = next
	return task.UntilTick(ctx, pause)
}

// Problems returns the alarms of the last round. It does no I/O.
func (k *Keeper) Problems(context.Context) ([]*alarm.Problem, error) {
	if problems := k.problems.Load(); problems != nil {
		return *problems, nil
	}
	return nil, nil
}

// Demand is what the registered guests need.
type Demand struct {
	// Needs lacks the filters that only other filters refer to.
	Needs map[objects.Ref]Need
	// Unread are the guests whose needs are unknown.
	Unread []string
}

// Need says who needs an object.
type Need struct {
	Guest string // one of those that need it
	// IsLocal means that one of them may run on this host.
	IsLocal bool
}

func (d Demand) equal(other Demand) bool {
	return maps.Equal(d.Needs, other.Needs) && slices.Equal(d.Unread, other.Unread)
}

// add prefers a need of this host to any other. It reports whether the demand has changed.
func (d Demand) add(ref objects.Ref, need Need) bool {
	known, isKnown := d.Needs[ref]
	if isKnown && (known.IsLocal || !need.IsLocal) {
		return false
	}
	d.Needs[ref] = need
	return true
}

// Demand returns the present one. It does no I/O, and parses a definition only once.
func (k *Keeper) Demand() Demand {
	entries := k.Entries()
	k.parsing.Lock()
	defer k.parsing.Unlock()

	demand := Demand{Needs: map[objects.Ref]Need{}}
	parsed := make(map[string][]objects.Ref, len(entries))
	for _, entry := range entries {
		refs, isKnown := k.refsOf(entry)
		if !isKnown {
			demand.Unread = append(demand.Unread, entry.UUID)
			continue
		}
		parsed[entry.Guest.Definition.Digest] = refs
		for _, ref := range refs {
			demand.add(ref, Need{Guest: entry.Name, IsLocal: entry.Rules().Allows(k.Host)})
		}
	}
	k.parsed = parsed
	return demand
}

func (k *Keeper) refsOf(entry registration.Entry) (_ []objects.Ref, isKnown bool) {
	if entry.Guest == nil {
		return nil, false
	}
	if refs, isParsed := k.parsed[entry.Guest.Definition.Digest]; isParsed {
		return refs, true
	}
	refs, err := objects.RefsOf(entry.Guest.Definition.XML)
	return refs, err == nil
}

// forgetUnneeded ends the removals of the objects that no guest needs any more, so that a later guest gets them.
func (k *Keeper) forgetUnneeded(ctx context.Context, demand Demand, surveyed map[objects.Ref]Need) {
	unneeded := slices.DeleteFunc(k.memory.refs(ctx), func(ref objects.Ref) bool {
		_, isNeeded := surveyed[ref]
		return isNeeded
	})
	if len(unneeded) == 0 || len(demand.Unread) > 0 {
		return
	}
	if err := k.Discover(ctx); err != nil {
		tolerate.Log(ctx, "list the registered guests", err)
		return
	}
	if !k.Demand().equal(demand) { // it has found more guests
		return
	}
	k.memory.update(ctx, func(notes map[objects.Ref]note) {
		for _, ref := range unneeded {
			delete(notes, ref)
		}
	})
}
