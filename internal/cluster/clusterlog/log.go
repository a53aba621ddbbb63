// Package clusterlog keeps the log of the cluster: what people have done, and what has happened.
//
// Each host stores the entries of all hosts in a database of its own, and passes on what another lacks. Nothing here uses the shared
// storage or the journal, and no failure here reaches a caller that records an entry.
package clusterlog

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

// Options are the dependencies of a Log.
type Options struct {
	Host string
	Path string // of the database
	// AuditDir has the audit log of releases 0.3.0 to 0.6.0.
	AuditDir string
	Keep     func() time.Duration // retention
	Peers    api.Caller
	Cluster  hosts.Lister
	// Known returns the other hosts without the shared storage, and without a program.
	Known func() []string
	// Identify returns the UUID that this host's files have for the name of a guest, or "".
	Identify func(name string) string
	Now      func() time.Time
	Log      *slog.Logger
}

// Log is this host's copy of the log. It is safe for concurrent use.
type Log struct {
	Options
	opened  time.Time // when this daemon began to record
	store   store
	peers   peers
	imports imports
	wake    chan struct{} // tells Run that a host may lack something

	mu       sync.Mutex
	lastTime time.Time
	floods   floods
	// unwritten has the changes that the store has not taken yet, oldest first.
	unwritten []change
	// failure is why it has not. failedAt is the time of the oldest change that it concerns.
	failure  error
	failedAt time.Time
	dropped  int // changes for which unwritten had no room
}

// Limits of the text in an entry, in characters. Anybody can choose the text of a refused request.
const (
	maxName   = 300
	maxDetail = 2000
)

// urlPassword matches a password in a URL, which an error can quote.
var urlPassword = regexp.MustCompile(`(://[^/:@ ]*):[^/ ]*@`)

// maxUnwritten limits the changes that wait in memory for a disk that is full.
const maxUnwritten = 10_000

// writeStep limits the changes in one transaction, for which a hook may be waiting. A full disk fails only its commit.
const writeStep = 100

// Withdrawn is the result of an entry that is not listed: a request that has only repeated an earlier one or is part of a summary,
// or an event that has proved wrong.
const Withdrawn = "repeated"

// New returns a log that opens no file yet.
func New(o Options) *Log {
	return &Log{Options: o, opened: o.Now(), store: store{path: o.Path, host: o.Host, now: o.Now}, wake: make(chan struct{}, 1)}
}

// Close ends the access to the database. Later entries are dropped.
func (l *Log) Close() error {
	l.flush()
	return l.store.close()
}

// Record stores an entry, unless the log has one with its ID. Hosts that observe the same event give it the same ID, and all keep the
// earliest entry. Record fills in what is empty of ID, Time, Host and UUIDs, and returns the result.
func (l *Log) Record(e api.LogEntry) api.LogEntry {
	if e.ID != "" {
		if stored, found := l.Get(e.ID); found { // a repetition must not count as part of a flood
			return stored
		}
	}
	isCurrent := e.Time.IsZero()
	e = l.completed(e)

	l.mu.Lock()
	defer l.mu.Unlock()
	if isCurrent {
		e.Time = l.nextTime()
	}
	if l.floods.absorbs(e, l.Now()) {
		l.Wake() // Run writes the summary
		return e
	}
	l.write(change{entry: e, isCurrent: isCurrent})
	return e
}

// Revise replaces the entry with the same ID on all hosts, or adds it. It returns the entry as it is stored.
func (l *Log) Revise(e api.LogEntry) api.LogEntry {
	e = l.completed(e)
	e.Time = cmp.Or(e.Time, l.Now().UTC())
	l.mu.Lock()
	defer l.mu.Unlock()
	stored := e
	if !e.Event && l.floods.absorbs(e, l.Now()) { // a request that was refused after its entry was begun
		stored = api.LogEntry{ID: e.ID, Time: e.Time, Host: e.Host, Result: Withdrawn}
	}
	l.write(change{entry: stored, replaces: true})
	return e
}

// completed returns an entry as it is stored, except for a missing time.
func (l *Log) completed(e api.LogEntry) api.LogEntry {
	if e.ID == "" {
		e.ID = rand.Text()
	}
	e.Time = e.Time.UTC()
	e.Host = cmp.Or(e.Host, l.Host)
	e.Hosts = slices.DeleteFunc(api.SortedSet(slices.Clone(e.Hosts)), func(host string) bool { return host == "" || host == e.Host })
	e.Type = Abridge(e.Type, maxName)
	e.Object = Abridge(e.Object, maxName)
	e.Detail = Abridge(urlPassword.ReplaceAllString(api.OneLine(e.Detail), "$1:***@"), maxDetail)

	// Another team's guest can get such a name later.
	uuids := map[string]string{}
	for _, name := range e.Guests {
		uuids[name] = e.UUIDs[name]
		if uuids[name] == "" {
			uuids[name] = l.Identify(name)
		}
	}
	maps.DeleteFunc(uuids, func(_, uuid string) bool { return uuid == "" })
	e.UUIDs = uuids
	return e
}

// Abridge shortens a text to a number of characters.
func Abridge(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

// nextTime returns the present time. Entries that the clock cannot tell apart keep their order.
func (l *Log) nextTime() time.Time {
	now := l.Now().UTC()
	if behind := l.lastTime.Sub(now); behind >= 0 && behind < time.Millisecond {
		now = l.lastTime.Add(time.Nanosecond)
	}
	l.lastTime = now
	return now
}

// write stores changes after those that are waiting. The caller holds mu.
func (l *Log) write(changes ...change) {
	room := maxUnwritten - len(l.unwritten)
	l.unwritten = append(l.unwritten, changes[:min(len(changes), room)]...)
	l.dropped += max(len(changes)-room, 0)
	for len(l.unwritten) > 0 {
		next := l.unwritten[:min(len(l.unwritten), writeStep)]
		err := l.store.apply(next)
		if err != nil && l.failure == nil {
			l.Log.Error("cannot write the log; its new entries wait in memory", "err", err)
			l.failedAt = next[0].entry.Time
		}
		l.failure = err
		if err != nil {
			return
		}
		l.unwritten = l.unwritten[len(next):]
		l.Wake()
	}
}

// flush writes the changes that are waiting, the summaries of floods, and what is known to be lost.
func (l *Log) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.write(l.floods.take()...)
	if l.failure != nil {
		return
	}

	var losses []change
	lost := func(detail string) {
		e := api.LogEntry{Type: api.LogEntriesLost, Event: true, Time: l.nextTime(), Object: l.Host, Detail: detail}
		losses = append(losses, change{entry: l.completed(e)})
	}
	if l.dropped > 0 {
		lost(l.Host + " could not write its log since " + stamp(l.failedAt) + ", and has dropped some of its entries")
		l.dropped = 0
	}
	if aside := l.store.takeDamaged(); aside != "" {
		lost("the log of " + l.Host + " was damaged, and is now in " + aside + "; only the entries that other hosts have are back")
		l.peers.forget()
		l.imports.repeat()
	}
	l.write(losses...)
}

func stamp(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// Get returns the entry with an ID. An unreadable log has none.
func (l *Log) Get(id string) (_ api.LogEntry, found bool) {
	e, found, err := l.store.get(id)
	if err != nil {
		l.Log.Debug("cannot read the log", "err", err)
	}
	return e, found
}

// Wake makes Run look for hosts that lack entries.
func (l *Log) Wake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// prune removes the entries whose retention has ended.
func (l *Log) prune(ctx context.Context) {
	horizon := l.horizon()
	if err := cmp.Or(l.store.prune(ctx, horizon), l.pruneAuditFiles(horizon)); err != nil {
		l.Log.Warn("cannot remove old entries of the log", "err", err)
	}
}

func (l *Log) horizon() time.Time { return l.Now().Add(-l.Keep()) }
