// Package expire submits the commands that delete what has expired: snapshots, and the backups of deleted guests. The commands
// themselves decide whether it has, so a mistake here deletes nothing.
//
// There is no leader, and nothing is stored. Of the hosts that can delete something, each has its turn a while after the previous
// one, which may be down or have an earlier release. If two act at once, the locks order them, and the second finds nothing.
package expire

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/health"
)

const (
	// Interval is the pause between two passes.
	Interval = 5 * time.Minute
	// turn is the time that a host has before the next one tries too.
	turn = 3 * Interval
	// longestPause limits the pause after a failure, which grows with the time since the first attempt.
	longestPause = 6 * time.Hour
	// Patience is the time for which failures raise no alarm. It outlasts the backup of a guest, or the reboot of a host.
	Patience = 6 * time.Hour

	topic = "expiry"
)

// Source finds one kind of things that have expired by the clock of this host.
type Source func(ctx context.Context, now time.Time) ([]Item, error)

// Item is something that has expired.
type Item struct {
	key string
	// began and ends are the times between which it is kept.
	began, ends time.Time
	// rank is the number of hosts whose turn comes before this host's.
	rank    int
	request api.CommandRequest
	// obstacle, if set, returns why the request must wait.
	obstacle func(context.Context) error
	// overdue is the alarm if it cannot be deleted.
	overdue alarm.Problem
}

// Expirer deletes what its sources find, one thing at a time. Only one goroutine may call Run or Pass.
type Expirer struct {
	Clock    clocks.Guard
	Commands func() command.Submitter
	Health   *health.Board
	Sources  []Source

	attempts map[string]*attempts // by Item.key
}

// attempts is what this daemon has tried for an Item. Its times are uptimes.
type attempts struct {
	found, next time.Duration
	failure     error
}

// Run makes passes until ctx ends. A deletion can take hours, so only the search has the deadline of the task.
func (e *Expirer) Run(ctx context.Context) {
	for wait.Sleep(ctx, Interval) {
		e.Pass(ctx)
	}
}

// Pass tries what is due, and waits for the results.
func (e *Expirer) Pass(ctx context.Context) {
	var items []Item
	var unread error
	task.Do(ctx, func() { items, unread = e.find(view.New(ctx)) })
	tolerate.Log(ctx, "look for expired snapshots and backups", unread) // that storage has an alarm of its own

	known := map[string]*attempts{}
	var problems []*alarm.Problem
	for _, item := range items {
		tried := e.attempts[item.key]
		if tried == nil {
			now := e.Clock.Uptime()
			tried = &attempts{found: now, next: now + time.Duration(item.rank)*turn}
		}
		known[item.key] = tried
		e.try(ctx, item, tried)
		if tried.failure != nil && e.Clock.Uptime()-tried.found >= Patience {
			problems = addProblem(problems, item.overdue.Type.If(tried.failure, item.overdue.About))
		}
	}
	e.attempts = known
	e.Health.Set(topic, problems...)
}

func (e *Expirer) find(ctx context.Context) (all []Item, unread error) {
	e.Clock.Observe(ctx)
	for _, source := range e.Sources {
		items, err := source(ctx, e.Clock.Now())
		all = append(all, items...)
		unread = errors.Join(unread, err)
	}
	return all, unread
}

// addProblem keeps one alarm for each guest and type.
func addProblem(all []*alarm.Problem, p *alarm.Problem) []*alarm.Problem {
	i := slices.IndexFunc(all, func(other *alarm.Problem) bool { return other.Type == p.Type && other.Guest == p.Guest })
	if i < 0 {
		return append(all, p)
	}
	all[i].Objects = slices.Concat(all[i].Objects, p.Objects)
	return all
}

// try makes an attempt if one is due.
func (e *Expirer) try(ctx context.Context, item Item, tried *attempts) {
	if e.Clock.Uptime() < tried.next || ctx.Err() != nil {
		return
	}
	tried.failure = e.remove(ctx, item)
	tolerate.Log(ctx, "delete "+item.key, tried.failure)
	now := e.Clock.Uptime()
	tried.next = now + min((now-tried.found)/4, longestPause)
}

// remove does nothing, without an error, while the time that has passed is not certain.
func (e *Expirer) remove(ctx context.Context, item Item) error {
	clock, err := e.Clock.Read(ctx)
	if err != nil || !clock.Reached(item.began, item.ends) {
		return err
	}
	if item.obstacle != nil {
		if err := item.obstacle(ctx); err != nil {
			return err
		}
	}

	children := command.Children{Commands: e.Commands(), Cause: "operator uid 0, expiry"}
	key := fmt.Sprintf("expiry %.16x", hash(item.key, e.Clock.BootID, e.Clock.Uptime()))
	child, err := children.Ensure(ctx, key, item.request)
	for err == nil && child.Status == command.ChildRunning {
		child, err = children.Await(ctx, child, time.Hour)
	}
	if err != nil {
		return err
	}
	if child.Status != command.ChildDone {
		return fmt.Errorf("command %d on %s: %s", child.ID, e.Clock.Host, child.Result())
	}
	e.Health.Event(api.EventGuest, item.overdue.Guest, "expiry of "+item.key+": "+child.Result())
	return nil
}

func hash(values ...any) []byte {
	sum := sha256.Sum256(fmt.Appendln(nil, values...))
	return sum[:]
}

// rankOf returns the place of a host among some, in an order that all hosts agree on and that differs from guest to guest.
func rankOf(host string, among []string, uuid string) (rank int) {
	for _, other := range among {
		if bytes.Compare(hash(uuid, other), hash(uuid, host)) < 0 {
			rank++
		}
	}
	return rank
}
