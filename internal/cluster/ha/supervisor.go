// Package ha restarts registered guests whose host or QEMU has failed.
//
// There is no leader and no heartbeat. Each host reads the records and sanlock's host table from the shared storage
// and simply starts a guest that is due; the exclusive locks settle any race. Contenders wait for different times, so
// that they do not collide again and again.
package ha

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/san/lease"
)

const (
	// idlePause is the polling interval while no host is failing. sanlock takes much longer to declare a host dead.
	idlePause = 10 * time.Second
	// stagger separates the attempts of two hosts.
	stagger = 10 * time.Second
	// backoff is added for each restart since the guest last ran stably.
	backoff = 5 * time.Second
	// fitMaxAge is how long an evaluation of this host is used. It is made ahead of the expiry of a host's leases.
	fitMaxAge = 30 * time.Second
	// parallel is the number of guests of one priority that start at once.
	parallel = 4
	topic    = "restart "
)

// Registry is the part of guestsync.Registry that this package uses.
type Registry interface {
	Entries() []registration.Entry
	Reread(ctx context.Context, vg string) error
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
	Rejoin(ctx context.Context, vg string) error
	Restart(ctx context.Context, uuid string) error
	Problem(uuid string) string
	Watchdogs(ctx context.Context, vg string) map[string]error
}

// Supervisor restarts guests on this host. Only one goroutine may use it.
type Supervisor struct {
	*env.Env
	Health   *health.Board
	Registry Registry
	// Evaluate is placement.Local.Evaluate.
	Evaluate func(context.Context, ...placement.Guest) []placement.Fit
	// Unable returns why this host must not restart any guest, such as a missing watchdog.
	Unable func(context.Context) error

	// Restarted and Failed count this host's attempts. Any goroutine may read them, and call States.
	Restarted, Failed atomic.Uint64
	states            atomic.Value

	turns map[string]turn          // by UUID, of the guests that are due
	fits  map[string]placement.Fit // by the digest of the definition
	fitAt time.Duration            // uptime
	// rejoinAt is the uptime of the next attempt to start a VG's lockspace.
	rejoinAt map[string]time.Duration
}

// turn is when this host tries to restart a guest after one particular failure.
type turn struct {
	failure string
	at      time.Duration // uptime
	problem error         // of this host's last attempt
}

// Run supervises until ctx ends. wake requests an early pass.
func (s *Supervisor) Run(ctx context.Context, wake <-chan struct{}) {
	for ctx.Err() == nil {
		select {
		case <-s.After(s.Pass(ctx)):
		case <-wake:
		case <-ctx.Done():
		}
	}
}

// Pass restarts the guests whose turn has come, and returns the time until the next pass is needed.
func (s *Supervisor) Pass(ctx context.Context) time.Duration {
	next, tables := idlePause, s.read(ctx)
	turns, problems := map[string]turn{}, map[string]error{}
	var due, soon []registration.Entry
	states := map[string]string{}
	for _, e := range s.Registry.Entries() {
		table := tables[e.Volume.VG]
		if e.Guest == nil || e.Guest.HA == nil {
			continue
		}
		if states[e.Name] = api.Unknown; e.Err != nil || table == nil {
			continue
		}
		condition := e.Guest.Condition(table)
		switch states[e.Name] = string(condition); condition {
		case registration.Waiting:
			host, _ := e.Guest.Run.Host.In(table)
			left := max(time.Duration(host.FreeIn)*time.Second, time.Second)
			if next = min(next, left); left <= fitMaxAge/2 {
				soon = append(soon, e)
			}
		case registration.Due:
			if e.Guest.HA.Allows(s.Host) {
				due, turns[e.UUID] = append(due, e), s.turnOf(e, table)
			}
		case registration.Failed, registration.Unsafe:
			problems[e.UUID] = fmt.Errorf("guest %s is not restarted: %s", e.Name, detail(e, condition, table))
		case registration.Disabled, registration.Stopped, registration.Protected:
		}
	}
	began := s.Uptime()
	s.turns = turns
	s.states.Store(states)
	s.evaluate(ctx, append(soon, due...))
	s.restart(ctx, due)
	next -= s.Uptime() - began
	for uuid, t := range s.turns {
		next, problems[uuid] = min(next, t.at-s.Uptime()), t.problem
	}
	s.report(problems)
	return max(next, 200*time.Millisecond)
}

// States returns the condition of each guest at the last pass, by name.
func (s *Supervisor) States() map[string]string {
	states, _ := s.states.Load().(map[string]string)
	return states
}

func (s *Supervisor) report(problems map[string]error) {
	keep := map[string]bool{}
	for uuid, problem := range problems {
		keep[topic+uuid] = true
		s.Health.Set(topic+uuid, problem)
	}
	s.Health.ClearExcept(topic, keep)
}

// read refreshes the host tables, and then the records, of the VGs with protected guests. The order matters: a record
// that is read after its host's death contains the last thing that host did.
func (s *Supervisor) read(ctx context.Context) map[string]map[int]lease.Host {
	tables, seen := map[string]map[int]lease.Host{}, map[string]bool{}
	for _, e := range s.Registry.Entries() {
		vg := e.Volume.VG
		if seen[vg] || e.Guest == nil || e.Guest.HA == nil {
			continue
		}
		seen[vg] = true
		switch table, err := s.Registry.Hosts(ctx, vg); {
		case s.Registry.Reread(ctx, vg) != nil:
		case err == nil:
			tables[vg] = table
		default:
			s.rejoin(ctx, vg)
		}
	}
	return tables
}

// rejoin brings this host back once its storage responds again. If all hosts have lost it, nobody else can restart
// the guests.
func (s *Supervisor) rejoin(ctx context.Context, vg string) {
	readable := slices.ContainsFunc(s.Registry.Entries(), func(e registration.Entry) bool { return e.Volume.VG == vg && e.Err == nil })
	if !readable || s.Uptime() < s.rejoinAt[vg] {
		return
	}
	if err := s.Registry.Rejoin(ctx, vg); err != nil {
		s.Log.Warn("cannot start the lockspace for automatic restarts; will retry", "vg", vg, "err", err)
		if s.rejoinAt == nil {
			s.rejoinAt = map[string]time.Duration{}
		}
		s.rejoinAt[vg] = s.Uptime() + time.Minute
	}
}

func (s *Supervisor) turnOf(e registration.Entry, table map[int]lease.Host) turn {
	run := e.Guest.Run
	failure := fmt.Sprint(run.Serial, len(run.Attempts))
	if t := s.turns[e.UUID]; t.failure == failure {
		return t
	}
	rank := max(0, slices.Index(Order(e, table), s.Host))
	return turn{failure: failure, at: s.Uptime() + time.Duration(rank)*stagger + time.Duration(len(run.Attempts))*backoff}
}

// Order returns the live, allowed hosts in the order in which they try to restart a guest. Every host computes the same
// order: those with fewer restarts first, then the guest's last host, then by a hash that spreads the guests.
func Order(e registration.Entry, table map[int]lease.Host) (hosts []string) {
	for _, h := range table {
		if h.State != model.HostDead && h.State != model.HostFail && e.Guest.HA.Allows(h.Name) {
			hosts = append(hosts, h.Name)
		}
	}
	key := func(host string) string {
		tried := 0
		for _, a := range e.Guest.Run.Attempts {
			if a.Host == host {
				tried++
			}
		}
		return fmt.Sprintf("%04d %t %x", tried, host != e.Guest.Run.Host.Name, sha256.Sum256([]byte(e.UUID+host)))
	}
	slices.SortFunc(hosts, func(a, b string) int { return cmp.Compare(key(a), key(b)) })
	return hosts
}

// evaluate determines whether this host can run the guests, unless that is known.
func (s *Supervisor) evaluate(ctx context.Context, entries []registration.Entry) {
	missing := func(e registration.Entry) bool { _, ok := s.fits[e.Guest.Definition.Digest]; return !ok }
	if len(entries) == 0 || s.Uptime()-s.fitAt < fitMaxAge && !slices.ContainsFunc(entries, missing) {
		return
	}
	unable, fits := s.Unable(ctx), s.Evaluate(ctx, placementGuests(entries)...)
	s.fits, s.fitAt = map[string]placement.Fit{}, s.Uptime()
	for i, e := range entries {
		if e.Guest.StateHost() != s.Host {
			fits[i] = fits[i].Installing()
		}
		if unable != nil {
			fits[i].Problems = []string{unable.Error()}
		}
		s.fits[e.Guest.Definition.Digest] = fits[i]
	}
}

func placementGuests(entries []registration.Entry) (all []placement.Guest) {
	for _, e := range entries {
		all = append(all, placement.Guest{Name: e.Name, Definition: []byte(e.Guest.Definition.XML)})
	}
	return all
}

func byPriority(a, b registration.Entry) int {
	return cmp.Compare(b.Guest.HA.Priority, a.Guest.HA.Priority)
}

// restart starts guests in the order of their priorities. Memory is kept for a guest of higher priority even while it
// is another host's turn, because that host may be unable to run it.
func (s *Supervisor) restart(ctx context.Context, due []registration.Entry) {
	slices.SortStableFunc(due, byPriority)
	var promised, reserved int64
	var batch []registration.Entry
	started := false
	for i, e := range due {
		fit, t := s.fits[e.Guest.Definition.Digest], s.turns[e.UUID]
		switch against := fit.Against(promised); {
		case s.Uptime() < t.at && against == "":
			reserved += fit.Memory
		case s.Uptime() < t.at:
		case against != "":
			s.failed(e, errors.New(against))
		default:
			batch, promised, started = append(batch, e), promised+fit.Memory, true
		}
		if i+1 == len(due) || byPriority(e, due[i+1]) != 0 {
			s.start(ctx, batch)
			batch, promised, reserved = nil, promised+reserved, 0
		}
	}
	if started {
		s.fits = nil // the free memory has changed
	}
}

func (s *Supervisor) start(ctx context.Context, batch []registration.Entry) {
	var group errgroup.Group
	group.SetLimit(parallel)
	errs := make([]error, len(batch))
	for i, e := range batch {
		group.Go(func() error {
			errs[i] = s.Registry.Restart(s.Branch(ctx, "restarts "+e.Name), e.UUID)
			return nil
		})
	}
	_ = group.Wait() // the errors are in errs
	for i, e := range batch {
		if errs[i] == nil {
			s.Restarted.Add(1)
			delete(s.turns, e.UUID)
		} else {
			s.Failed.Add(1)
			s.failed(e, errs[i])
		}
	}
}

// failed schedules another attempt. The offset differs between hosts, so that two which have collided drift apart.
func (s *Supervisor) failed(e registration.Entry, why error) {
	t := s.turns[e.UUID]
	offset := sha256.Sum256(fmt.Append(nil, e.UUID, s.Host, s.Uptime()))
	t.at = s.Uptime() + stagger + stagger*time.Duration(offset[0])/256
	t.problem = fmt.Errorf("cannot restart guest %s on %s: %w", e.Name, s.Host, why)
	s.turns[e.UUID] = t
}
