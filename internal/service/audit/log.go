package audit

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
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
	Dir      string               // of the files
	Proc     string               // where procfs is mounted
	Keep     func() time.Duration // retention
	Commands func() Commands
	// Publish, if set, receives each entry once, with its result.
	Publish func(api.AuditEntry)
	Peers   api.Caller
	Cluster hosts.Lister
	// Users, if set, returns the names of the guests that have any of the volumes as a disk.
	Users func(ctx context.Context, volumes []string) ([]string, error)
	// Identify, if set, returns the UUID of the guest with a name, or "". Without askOthers, it reads only this host's files.
	Identify func(ctx context.Context, name string, askOthers bool) (string, error)
	Now      func() time.Time
	Log      *slog.Logger
}

// Log is the audit log of this host. It is safe for concurrent use.
type Log struct {
	Options
	store store
	// opened is when this daemon began to record.
	opened time.Time

	mu        sync.Mutex
	following []line        // entries whose commands Run has yet to follow
	wake      chan struct{} // tells Run about them
}

// New returns a log that opens no file yet.
func New(o Options) *Log {
	return &Log{Options: o, store: store{dir: o.Dir}, opened: o.Now(), wake: make(chan struct{}, 1)}
}

// Record stores an entry that has its result.
func (l *Log) Record(e api.AuditEntry) { l.finish(l.newLine(e)) }

// Request is an entry whose request is being handled.
type Request struct {
	log  *Log
	line line
}

// Begin stores an entry before its request takes effect, so that a crash cannot hide it.
func (l *Log) Begin(e api.AuditEntry) Request {
	e.Result = api.AuditRunning
	r := Request{l, l.newLine(e)}
	l.write(r.line)
	return r
}

// End stores the result of a request.
func (r Request) End(result, detail string) {
	r.line.Result, r.line.Detail = result, detail
	r.log.finish(r.line)
}

// Follow ends the entry with the result of the command that its request has submitted.
func (r Request) Follow(c api.Command) {
	if c.Created.Before(r.line.Time.Truncate(time.Millisecond)) && r.log.hasEntry(c) { // an idempotency key has returned it
		r.line.Result = withdrawn
		r.log.write(r.line)
		return
	}
	r.line.CommandID = c.ID
	r.log.write(r.line)
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.following = append(r.log.following, r.line)
	select {
	case r.log.wake <- struct{}{}:
	default:
	}
}

func (l *Log) hasEntry(c api.Command) bool {
	const longestSubmission = time.Hour
	//nolint:errcheck // a duplicate entry is better than none
	found, _ := l.store.find(c.Created.Add(-longestSubmission), c.Created.Add(time.Second), 1, func(e line) bool {
		return e.CommandID == c.ID
	})
	return len(found) > 0
}

func (l *Log) newLine(e api.AuditEntry) line {
	e.Time, e.Host = cmp.Or(e.Time, l.Now()).UTC(), l.Host
	e.Command, e.Object = abridge(e.Command, maxName), abridge(e.Object, maxName)
	created := line{Version: formatVersion, ID: rand.Text(), AuditEntry: e}
	l.identify(&created, false)
	return created
}

// Limits of the text in an entry, in characters. Anybody can choose the text of a refused request.
const (
	maxName   = 300
	maxDetail = 500
)

func abridge(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

func (l *Log) write(e line) {
	if err := l.store.append(e); err != nil {
		l.Log.Error("cannot write the audit log", "user", e.User, "command", e.Command, "object", e.Object, "err", err)
	}
}

func (l *Log) finish(e line) {
	if e.Result == api.AuditRefused {
		l.addVolumeUsers(context.Background(), &e, nil)
	}
	l.identify(&e, true)
	e.Detail = abridge(api.OneLine(e.Detail), maxDetail)
	if l.write(e); l.Publish != nil {
		l.Publish(e.AuditEntry)
	}
}

// Run completes the entries of commands as those end, also after a restart, and removes old entries.
func (l *Log) Run(ctx context.Context) {
	const longestCommand = 30 * 24 * time.Hour
	var followers sync.WaitGroup
	defer followers.Wait()
	open, err := l.store.find(l.opened.Add(-longestCommand), time.Time{}, math.MaxInt, func(e line) bool {
		return e.Result == api.AuditRunning && e.Time.Before(l.opened)
	})
	if err != nil {
		l.Log.Error("cannot read the audit log", "err", err)
	}
	for hourly := time.NewTimer(0); ; {
		for _, e := range open {
			followers.Go(func() { l.follow(ctx, e) })
		}
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-hourly.C:
			hourly.Reset(time.Hour) // the retention may not be known at first
			endPass := task.Begin(ctx)
			if err := l.store.prune(l.Now().Add(-l.Keep())); err != nil {
				l.Log.Warn("cannot remove old entries of the audit log", "err", err)
			}
			endPass()
		}
		l.mu.Lock()
		open, l.following = l.following, nil
		l.mu.Unlock()
	}
}

func (l *Log) follow(ctx context.Context, e line) {
	e.Result, e.Detail = api.Unknown, "the daemon was restarted; see 'virtlvm command list'"
	for e.CommandID != 0 {
		l.Commands().AwaitEnd(ctx, e.CommandID)
		c, err := l.Commands().View(ctx, e.CommandID, false)
		if api.KindOf(err) == api.KindNotFound || err == nil && c.Kind != e.Command { // the journal was replaced
			break
		}
		if err == nil && !c.Finished.IsZero() {
			e.Result, e.Detail = ResultOf(c)
			e.Guests = api.SortedSet(append(guestsIn(c.Answer), e.Guests...))
			l.addVolumeUsers(ctx, &e, c.Targets)
			break
		}
		if !wait.Sleep(ctx, time.Minute) {
			return
		}
	}
	l.finish(e)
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
