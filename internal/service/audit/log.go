// Package audit finds out who does what on this host, and records that in the log of the cluster. It never makes a request fail.
package audit

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/peer/hosts"
)

// Commands is the part of the command manager that the audit log reads.
type Commands interface {
	AwaitEnd(ctx context.Context, id int64)
	View(ctx context.Context, id int64, fresh bool) (api.Command, error)
	List(context.Context, api.CommandFilter) ([]api.Command, error)
}

// Options are the dependencies of a Log.
type Options struct {
	Host     string
	History  *clusterlog.Log
	Proc     string // where procfs is mounted
	Commands func() Commands
	// Publish, if set, receives each entry once, with its result.
	Publish func(api.AuditEntry)
	Peers   api.Caller
	Cluster hosts.Lister
	// Users, if set, returns the names of the guests that have any of the volumes as a disk.
	Users func(ctx context.Context, volumes []string) ([]string, error)
	// Identify, if set, returns the UUID of the guest with a name, or "". It may ask the other hosts.
	Identify func(ctx context.Context, name string) (string, error)
	Now      func() time.Time
	Log      *slog.Logger
}

// Log records the requests to this host. It is safe for concurrent use.
type Log struct {
	Options
	// opened is when this daemon began to record.
	opened time.Time

	mu        sync.Mutex
	following []api.LogEntry // whose commands Run has yet to follow
	wake      chan struct{}  // tells Run about them
}

// New returns a Log.
func New(o Options) *Log { return &Log{Options: o, opened: o.Now(), wake: make(chan struct{}, 1)} }

// Record stores an entry that has its result.
func (l *Log) Record(e api.AuditEntry) { l.record(e.LogEntry()) }

func (l *Log) record(e api.LogEntry) {
	l.addGuests(&e)
	l.publish(l.History.Record(e))
}

// Request is an entry whose request is being handled.
type Request struct {
	log   *Log
	entry api.LogEntry
}

// Begin stores an entry before its request takes effect, so that a crash cannot hide it.
func (l *Log) Begin(e api.AuditEntry) Request {
	e.Result = api.AuditRunning
	return Request{l, l.History.Record(e.LogEntry())}
}

// End stores the result of a request.
func (r Request) End(result, detail string) {
	r.entry.Result = result
	r.entry.Detail = detail
	r.log.finish(r.entry)
}

// Follow ends the entry with the result of the command that its request has submitted.
func (r Request) Follow(c api.Command) {
	if c.Created.Before(r.entry.Time.Truncate(time.Millisecond)) && r.log.hasEntry(c) { // an idempotency key has returned it
		r.entry.Result = clusterlog.Withdrawn
		r.log.History.Revise(r.entry)
		return
	}
	r.entry.CommandID = c.ID
	r.entry.Hosts = []string{c.Executor}
	r.log.History.Revise(r.entry)

	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.following = append(r.log.following, r.entry)
	select {
	case r.log.wake <- struct{}{}:
	default:
	}
}

func (l *Log) hasEntry(c api.Command) bool {
	const longestSubmission, most = time.Hour, 10_000
	period := api.AuditFilter{Since: c.Created.Add(-longestSubmission), Until: c.Created.Add(time.Second), Limit: most}
	found, _ := l.History.Find(api.LogFilter{AuditFilter: period, On: l.Host}) //nolint:errcheck // a duplicate entry is better than none
	return slices.ContainsFunc(found, func(e api.LogEntry) bool { return e.Host == l.Host && e.CommandID == c.ID })
}

func (l *Log) addGuests(e *api.LogEntry) {
	if e.Result == api.AuditRefused {
		l.addVolumeUsers(context.Background(), e, nil)
	}
	l.identify(e)
}

func (l *Log) finish(e api.LogEntry) {
	l.addGuests(&e)
	l.publish(l.History.Revise(e))
}

func (l *Log) publish(e api.LogEntry) {
	if l.Publish != nil && !e.Event {
		l.Publish(e.Audit())
	}
}

// Run completes the entries of commands as those end, also after a restart.
func (l *Log) Run(ctx context.Context) {
	var followers sync.WaitGroup
	defer followers.Wait()
	open, err := l.History.Unfinished(ctx)
	if err != nil {
		l.Log.Error("cannot read the log", "err", err)
	}
	open = slices.DeleteFunc(open, func(e api.LogEntry) bool { return !e.Time.Before(l.opened) })
	for {
		for _, e := range open {
			followers.Go(func() { l.follow(ctx, e) })
		}
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		}
		l.mu.Lock()
		open = l.following
		l.following = nil
		l.mu.Unlock()
	}
}

func (l *Log) follow(ctx context.Context, e api.LogEntry) {
	e.Result = api.Unknown
	e.Detail = "the daemon was restarted; see 'virtlvm command list'"
	for e.CommandID != 0 {
		l.Commands().AwaitEnd(ctx, e.CommandID)
		c, err := l.Commands().View(ctx, e.CommandID, false)
		if api.KindOf(err) == api.KindNotFound || (err == nil && c.Kind != e.Type) { // the journal was replaced
			break
		}
		if err == nil && !c.Finished.IsZero() {
			e.Result, e.Detail = ResultOf(c)
			e.Guests = api.SortedSet(append(guestsIn(c.Answer), e.Guests...))
			e.Hosts = append(e.Hosts, c.Executor, destinationIn(c.Answer))
			l.addVolumeUsers(ctx, &e, c.Targets)
			break
		}
		if !wait.Sleep(ctx, time.Minute) {
			return
		}
	}
	l.finish(e)
}

// destinationIn returns the host that the result of a command names, such as that to which a guest has migrated.
func destinationIn(answer json.RawMessage) string {
	var r struct{ Host string }
	_ = json.Unmarshal(answer, &r) //nolint:errcheck // most results have no such field
	return r.Host
}

// ResultOf describes a command that has ended.
func ResultOf(c api.Command) (result, detail string) {
	if c.Error != "" {
		return api.AuditFailed, c.Error
	}
	return api.AuditSucceeded, c.Outcome
}

// guestsIn returns the guests that the result of a command names, such as those that a drain has migrated.
func guestsIn(answer json.RawMessage) (names []string) {
	var r struct {
		Guest             string
		Guests            []struct{ Guest string }
		Restored, Started []string
	}
	_ = json.Unmarshal(answer, &r) //nolint:errcheck // it decodes the fields that have these types
	for _, g := range r.Guests {
		names = append(names, g.Guest)
	}
	return slices.DeleteFunc(slices.Concat(names, r.Restored, r.Started, []string{r.Guest}), func(name string) bool { return name == "" })
}
