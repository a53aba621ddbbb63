// Package autobackup submits the backup commands that nobody types: the runs of policies.
//
// There is no leader. Every host reads the policies and their results from the shared storage, and runs what is due for
// its own guests. If two hosts take the same run, the guest's locks order them, and the second finds the backup of the
// first in the directory.
package autobackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

const (
	// interval is the longest time between two passes.
	interval = time.Minute
	// contentionPause is the least time before the record's lock is tried again.
	contentionPause = 2 * time.Second
)

// Options are the dependencies of a Scheduler.
type Options struct {
	*env.Env
	Health   *health.Board
	Store    policy.Store
	Calendar policy.Calendar
	Commands command.Submitter
	Lookup   lookup.Lookup
	Sharing  *Sharing
	Clock    clocks.Guard
	// CheckDirectory returns why this host cannot use the directory of a policy.
	CheckDirectory func(context.Context, api.BackupPolicy) error
	// Track notes the policies on this host, and fails if they have disappeared with their VG.
	Track func(context.Context, policy.Document) error
	// Backups lists all backups of the guest with a UUID, or of all guests, in the directories of all hosts.
	Backups func(ctx context.Context, uuid string) []api.BackupDirectory
	// InterruptOperators ends the backup that an operator is taking of a guest.
	InterruptOperators func(ctx context.Context, guest string)
	// Guests lists the guests of the cluster.
	Guests func(context.Context) (api.ClusterGuests, error)
	// Named lists those with a name or a UUID, or all if that is empty, without their restart status.
	Named func(ctx context.Context, guest string) (api.ClusterGuests, error)
}

// Scheduler runs the policies on one host. Only one goroutine may call Run or Pass.
type Scheduler struct {
	Options

	wake    env.Flag
	workers sync.WaitGroup
	passed  time.Time // start of the last pass that has stored its findings

	mu       sync.Mutex
	attempts map[lane]attempt // until their results are stored
	assigned map[string]bool  // UUIDs; see policy.Notice
	status   []api.BackupStatus
}

// lane has one attempt at a time.
type lane struct {
	uuid   string
	remote bool
}

func laneOf(r policy.Run) lane { return lane{r.UUID, r.Remote()} }

// attempt is a run that this host has started.
type attempt struct {
	run    policy.Run
	result *policy.Result // nil while it is in progress
}

// New returns a Scheduler.
func New(o Options) *Scheduler {
	return &Scheduler{Options: o, wake: make(env.Flag, 1), attempts: map[lane]attempt{}, assigned: map[string]bool{}}
}

// Run runs the policies until ctx ends. The next daemon finds the commands that are still in progress.
func (s *Scheduler) Run(ctx context.Context) {
	defer s.Wait()
	task.Repeat(s.Pass, s.wake)(ctx)
}

// Wake makes Run start the next pass now.
func (s *Scheduler) Wake() { s.wake.Set() }

// Wait waits for the runs that Pass has started. The next pass stores their results.
func (s *Scheduler) Wait() { s.workers.Wait() }

// Pass stores results, starts what is due, and returns the time until the next pass is needed.
func (s *Scheduler) Pass(ctx context.Context) time.Duration {
	next, err := s.pass(ctx)
	if ctx.Err() == nil {
		s.Health.Set(topicPolicies, alarm.Policies.If(err, alarm.About{Name: "policies"}))
	}
	return max(time.Second, min(next, interval))
}

func (s *Scheduler) pass(background context.Context) (time.Duration, error) {
	ctx, now := view.New(background), s.Now()
	cluster := lazy.Values(func() (api.ClusterGuests, error) { return s.Guests(ctx) })
	d, err := s.Store.ReadIfListed(ctx)
	if err != nil {
		return interval, err
	}
	lost := s.Track(ctx, d)
	next := interval
	d, unstored := s.store(ctx, d, cluster)
	if unstored == nil {
		s.passed = now
	} else if api.KindOf(unstored) == api.KindUnknown && now.Sub(s.passed) < 10*interval {
		next, unstored = contentionPause*time.Duration(64+int(spread(s.Host, now)[0]))/64, nil
	}
	runs, err := d.Runs(ctx, s.Calendar, now)
	s.renewProofs(background, d)
	s.report(d, d.Status(runs, now), s.Sharing.findings(ctx, d), s.slowGuests(ctx, cluster))
	var ready []policy.Run
	for _, r := range runs {
		if r.Ready(now) {
			ready = append(ready, r)
		} else if !r.Due.IsZero() {
			next = min(next, r.At.Sub(s.Now()))
		}
	}
	dispatched := s.dispatch(background, ready, cluster)
	return next, cmp.Or(lost, err, unstored, dispatched)
}

// store writes the results of this host, and the guests that are new, renamed or deleted. If that fails, it returns
// the document unchanged.
func (s *Scheduler) store(ctx context.Context, d policy.Document, cluster func() (api.ClusterGuests, error)) (policy.Document, error) {
	s.mu.Lock()
	finished := maps.Clone(s.attempts)
	s.mu.Unlock()
	maps.DeleteFunc(finished, func(_ lane, a attempt) bool { return a.result == nil })
	changed, unknown := s.changedGuests(ctx, d, cluster)
	if len(finished)+len(changed) == 0 {
		return d, unknown
	}
	// The key is that of no journalled command, so a hold that a crash leaves behind is released as abandoned.
	owner := activation.Owner{Key: fmt.Sprint("backup.policies-", s.Now().UnixNano())}
	stored, err := s.Store.Update(ctx, owner, nil, func(d policy.Document) error {
		for _, a := range finished {
			d.Record(a.run, *a.result)
		}
		for uuid, g := range changed {
			s.track(d, uuid, g)
		}
		return nil
	})
	if err != nil {
		return d, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range finished {
		delete(s.attempts, l)
	}
	return stored, unknown
}

// PeerRoutes answers the other hosts.
func (s *Scheduler) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		s.noticeRoute(),
		callProgress.Handle(func(ctx context.Context, _ string, _ api.None) (progress, error) { return s.progress(ctx), nil }),
	}
}

func (s *Scheduler) noticeRoute() api.PeerRoute {
	return policy.CallNotice.Handle(func(ctx context.Context, _ string, n policy.Notice) (none struct{}, _ error) {
		if n.Changed {
			_, _ = s.Store.Records.Engine.ManagedVolumes(ctx) //nolint:errcheck // the record may be new; the pass reports a failure
			s.wake.Set()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if n.Guest != "" && !s.assigned[n.Guest] {
			s.assigned[n.Guest] = true
			s.wake.Set()
		}
		return none, nil
	})
}
