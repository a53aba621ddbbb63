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
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

const (
	// idlePause is the polling interval while no host is failing. sanlock takes much longer to declare a host dead.
	idlePause = 10 * time.Second
	// stagger separates the attempts of the first two hosts. All others share the time of one more.
	stagger = 10 * time.Second
	// For joinWindow after a host has joined a lockspace, joinStagger applies, because hosts notice that at different times.
	// It does not apply to the guests of a host that has died since.
	joinWindow  = 3 * time.Minute
	joinStagger = 40 * time.Second
	// groupWait is added to the last turn before a host runs a guest whose groups prefer another host.
	groupWait = 20 * time.Second
	// splitPatience is how long a keep-together group is on several hosts before that is an alarm. Its members migrate one by one.
	splitPatience = 30 * time.Second
	// uplinkWait is added to that before a host runs a guest whose network has no uplink there, or whose VG lacks a LUN.
	uplinkWait = time.Minute
	// backoff is added for each restart since the guest last ran stably.
	backoff = 5 * time.Second
	// slowRetry is the longest pause before a host repeats a start that has failed there.
	slowRetry = time.Minute
	// fitMaxAge is how long an evaluation of this host is used.
	fitMaxAge = 30 * time.Second
	// The first pass within fitLead of the expiry of a host's leases makes it, because an idle libvirt must start first.
	fitLead = 25 * time.Second
	// parallel is the number of guests of one priority that start at once, and so share LVM commands.
	parallel = 64
	topic    = "restart "
)

// Registry is the part of guestsync.Registry that this package uses.
type Registry interface {
	Records
	Rejoin(ctx context.Context, vg string) error
	Restart(ctx context.Context, uuid string) error
	Problem(uuid string) string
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
	// MakeRoom, if set, ends the backup tests on this host, and reports whether there were any.
	MakeRoom func(context.Context) bool

	// RequestLock requests the exclusive lock of a volume, and releases it if that succeeds.
	RequestLock func(context.Context, model.Volume) error

	// Restarted and Failed count this host's attempts. Any goroutine may read them, and call States.
	Restarted, Failed atomic.Uint64
	states            atomic.Value
	fates             atomic.Value // see Note

	turns    map[string]turn          // by UUID, of the guests that are due
	fits     map[string]placement.Fit // by the digest of the definition
	fitAt    time.Duration            // uptime
	watch    watch
	sequence sequence
	splitAt  map[string]time.Duration // uptime since which a keep-together group is on several hosts
	fencedAt map[string]time.Duration // uptime of the last request for fencing, by VG and host
}

// turn is when this host tries to restart a guest after one particular failure.
type turn struct {
	failure    string
	at         time.Duration  // uptime
	round      time.Duration  // the time in which each host has one turn
	lastResort time.Duration  // from then on, every host that fits has had its turn
	problem    *alarm.Problem // of this host's last attempt
}

// Pass restarts the guests whose turn has come, and returns the time until the next pass is needed.
func (s *Supervisor) Pass(ctx context.Context) time.Duration {
	entries := s.watch.read(ctx, s.Env, s.Registry)
	guests, began := s.watch.tables.guests(entries), s.Uptime()
	s.publish(entries, guests)
	layout := s.watch.tables.layout(entries)
	lowest := s.sequence.lowest(guests, began, s.isForOthers)
	order := lazy.Value(func() map[string][]string { return orders(guests, layout) })
	next, turns, problems := task.UntilTick(ctx, idlePause), map[string]turn{}, map[string]*alarm.Problem{}
	var ready, soon []guest
	for _, g := range guests {
		switch g.condition {
		case registration.Waiting:
			host, _ := g.Guest.Run.Host.In(g.table)
			if host.NoTimeout {
				s.requestFencing(ctx, g)
				next = min(next, 2*time.Second)
				continue
			}
			left := max(time.Duration(host.FreeIn)*time.Second, time.Second)
			if next = min(next, left); left <= fitLead {
				soon = append(soon, g)
			}
		case registration.Due:
			if len(g.candidates()) == 0 {
				problems[g.UUID] = g.problem(alarm.RestartNoHost)
			}
			if g.Guest.HA.Priority < lowest {
				next = min(next, 2*time.Second)
			} else if g.Rules().Allows(s.Host) {
				ready, turns[g.UUID] = append(ready, g), s.turnOf(g, order)
			}
		case registration.Failed:
			problems[g.UUID] = g.problem(alarm.RestartGivenUp)
		case registration.Unsafe:
			problems[g.UUID] = g.problem(alarm.RestartUnsafe)
		case registration.Disabled, registration.Stopped, registration.Protected:
		}
	}
	s.turns = turns
	for _, violation := range s.violations(layout) {
		problems[violation.Type.Cause+" "+violation.Name+violation.Guest] = violation
	}
	due := slices.ContainsFunc(ready, func(g guest) bool { return s.Uptime() >= s.turns[g.UUID].at })
	if due && s.MakeRoom != nil && s.MakeRoom(ctx) {
		s.fits = nil
	}
	s.evaluate(ctx, append(soon, ready...))
	if s.restart(ctx, ready, layout) {
		next = 0 // the next priority may be waiting
	}
	next -= s.Uptime() - began
	for uuid, t := range s.turns {
		next, problems[uuid] = min(next, t.at-s.Uptime()), t.problem
	}
	s.report(problems)
	return max(next, 200*time.Millisecond)
}

// violations returns the broken placement rules that deserve an alarm.
func (s *Supervisor) violations(layout placement.Layout) []*alarm.Problem {
	earlier := s.splitAt
	s.splitAt = map[string]time.Duration{}
	var lasting []*alarm.Problem
	for _, violation := range layout.Violations() {
		if violation.Type == alarm.Together {
			since := cmp.Or(earlier[violation.Name], s.Uptime())
			s.splitAt[violation.Name] = since
			if s.Uptime()-since < splitPatience {
				continue
			}
		}
		lasting = append(lasting, violation)
	}
	return lasting
}

func (s *Supervisor) publish(entries []registration.Entry, guests []guest) {
	states := make(map[string]string, len(guests))
	for _, e := range entries {
		if e.Guest != nil && e.Guest.HA != nil {
			states[e.Name] = api.Unknown
		}
	}
	for _, g := range guests {
		states[g.Name] = s.stateOf(g)
	}
	s.states.Store(states)
}

// States returns the condition of each guest at the last pass, by name.
func (s *Supervisor) States() map[string]string {
	states, _ := s.states.Load().(map[string]string)
	return states
}

func (g guest) problem(t *alarm.Type) *alarm.Problem {
	return t.Raise(alarm.About{Guest: g.Name, Detail: g.detail(nil)})
}

func (s *Supervisor) report(problems map[string]*alarm.Problem) {
	keep := map[string]bool{}
	for uuid, problem := range problems {
		keep[topic+uuid] = true
		s.Health.Set(topic+uuid, problem)
	}
	s.Health.ClearExcept(topic, keep)
}

func (s *Supervisor) turnOf(g guest, orders func() map[string][]string) turn {
	run := g.Guest.Run
	failure := fmt.Sprint(run.Serial, run.Restarts(), run.Refusals(), g.candidates())
	previous, wasDue := s.turns[g.UUID]
	if previous.failure == failure {
		return previous
	}
	order, step := orders()[g.UUID], stagger
	if s.followsJoin(g) {
		step = joinStagger
	}
	t := newTurn(g, s.Host, order, s.Uptime(), step)
	t.failure = failure
	if wasDue && run.Refusals() > 0 { // the retries of another host must neither end the alarm nor postpone this one for ever
		t.lastResort = min(t.lastResort, previous.lastResort)
		t.problem = previous.problem
	}
	return t
}

// followsJoin reports whether the hosts may have noticed at different times that a guest is due.
func (s *Supervisor) followsJoin(g guest) bool {
	return s.Uptime()-s.watch.joinedAt < joinWindow && !s.watch.sawDeath(g)
}

// isForOthers reports whether this host cannot run a guest, and neither a group nor a join delays the turns of the others.
func (s *Supervisor) isForOthers(g guest) bool {
	if g.Rules().HasGroup() || s.followsJoin(g) {
		return false
	}
	fit, isEvaluated := s.fits[g.Guest.Definition.Digest]
	return !g.Rules().Allows(s.Host) || isEvaluated && fit.Against(0) != ""
}

// evaluate determines whether this host can run the guests, unless that is known.
func (s *Supervisor) evaluate(ctx context.Context, entries []guest) {
	missing := func(e guest) bool { _, ok := s.fits[e.Guest.Definition.Digest]; return !ok }
	if len(entries) == 0 || s.Uptime()-s.fitAt < fitMaxAge && !slices.ContainsFunc(entries, missing) {
		return
	}
	unable, fits := s.Unable(ctx), s.Evaluate(ctx, placementGuests(entries)...)
	s.fits, s.fitAt = map[string]placement.Fit{}, s.Uptime()
	for i, e := range entries {
		fits[i] = e.verdictOf(s.Host, fits[i])
		if unable != nil {
			fits[i].Problems = []string{unable.Error()}
		}
		s.fits[e.Guest.Definition.Digest] = fits[i]
	}
}

func placementGuests(entries []guest) (all []placement.Guest) {
	for _, e := range entries {
		all = append(all, placement.Registered(*e.Entry))
	}
	return all
}

// restart starts the guests whose turn has come, and reports whether there were any. Higher priorities get the memory first.
func (s *Supervisor) restart(ctx context.Context, ready []guest, layout placement.Layout) bool {
	promised := map[placement.Pool]int64{}
	var batch []guest
	for _, g := range byPriority(ready) {
		fit, t := s.fits[g.Guest.Definition.Digest], s.turns[g.UUID]
		if s.Uptime() >= t.lastResort && g.mayTry(s.Host) {
			fit = fit.Trying()
		}
		earliest := t.earliest(g, s.Host, fit, promised[fit.Pool()], layout)
		switch against := fit.Against(promised[fit.Pool()]); {
		case s.Uptime() < t.at:
		case against != "":
			s.failed(g, errors.New(against))
		case s.Uptime() < earliest:
			t.at = min(s.Uptime()+backoff, earliest)
			s.turns[g.UUID] = t
		default:
			batch = append(batch, g)
			promised[fit.Pool()] += fit.Memory
			layout.Put(g.UUID, s.Host)
		}
	}
	if len(batch) > 0 {
		s.start(ctx, batch)
		s.fits = nil // the free memory has changed
	}
	return len(batch) > 0
}

func (s *Supervisor) start(ctx context.Context, batch []guest) {
	var group errgroup.Group
	group.SetLimit(parallel)
	errs := make([]error, len(batch))
	for i, e := range batch {
		group.Go(func() error {
			errs[i] = s.Registry.Restart(s.Branch(ctx, "restarts "+e.Name), e.UUID)
			return nil
		})
	}
	_ = group.Wait() //nolint:errcheck // the errors are in errs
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
func (s *Supervisor) failed(e guest, why error) {
	t := s.turns[e.UUID]
	offset := sha256.Sum256(fmt.Append(nil, e.UUID, s.Host, s.Uptime()))
	t.at = s.Uptime() + stagger + stagger*time.Duration(offset[0])/256
	t.problem = alarm.RestartFailed.If(why, alarm.About{Guest: e.Name})
	s.turns[e.UUID] = t
}
