package clusterlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/peer/hosts"
)

// The exchange of entries.
//
// Steps:
//  1. A host calls another after it has written an entry, after the start of its daemon, and before it answers a query.
//  2. The request has the progress of the caller. The answer has the progress of the other host, and a batch of what the caller lacks.
//  3. Further requests have a batch of what the other host lacks, until neither lacks anything. Each passes on the records of all sources.
//
// Commit point: each batch is stored in one transaction with the progress that it brings.
//
// After a crash: the next exchange continues from the stored progress. Nothing is sent or written while no host has a new entry.

const (
	// gatherPause lets one exchange carry the entries that follow each other quickly.
	gatherPause = 200 * time.Millisecond
	// retryPause is the time for which a host that has failed an exchange is left alone, unless it is heard from.
	retryPause  = time.Minute
	callTimeout = 15 * time.Second
	// inTransit is how long an entry may take to arrive from a host that answers other calls.
	inTransit = callTimeout
)

var (
	errNoLog   = errors.New("its release keeps only an audit log, without events")
	errRefused = errors.New("it cannot store entries")
)

var callExchange = api.PeerCall[message, message]{Path: "/v1/peer/log", Feature: api.FeatureHostFailures}.
	Or(func(context.Context, string) (message, error) { return message{}, errNoLog })

// message is both the request and the answer of an exchange.
type message struct {
	Has   progress `json:"has"`
	Parts []part   `json:"parts,omitempty"`
	More  bool     `json:"more,omitempty"` // the receiver may lack further records
	// Refused is set in an answer if the parts of the request were not stored.
	Refused string `json:"refused,omitempty"`
	// Unwritten is set while the sender has entries that it can neither store nor pass on.
	Unwritten *api.LogGap `json:"unwritten,omitempty"`
}

// peers has what is known of the exchanges with the other hosts.
type peers struct {
	mu     sync.Mutex
	byHost map[string]peer
}

type peer struct {
	// informedAt is the value of store.written up to which it has this host's entries, if isInformed is set.
	informedAt int64
	isInformed bool
	// completeAt is the time up to which this host has its entries.
	completeAt time.Time
	failure    error // of the latest exchange
	failedAt   time.Time
	isBusy     bool // Run is calling it
	unwritten  *api.LogGap
}

func (ps *peers) update(host string, change func(*peer)) peer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byHost == nil {
		ps.byHost = map[string]peer{}
	}
	p := ps.byHost[host]
	change(&p)
	ps.byHost[host] = p
	return p
}

func (ps *peers) get(host string) peer { return ps.update(host, func(*peer) {}) }

// forget makes Run call all hosts again.
func (ps *peers) forget() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for host, p := range ps.byHost {
		ps.byHost[host] = peer{isBusy: p.isBusy}
	}
}

// isSilent reports whether the host has recently left an exchange unanswered.
func (p peer) isSilent(now time.Time) bool {
	return p.failure != nil && !p.isAnswering() && now.Sub(p.failedAt).Abs() < retryPause
}

func (p peer) isAnswering() bool {
	return errors.Is(p.failure, errNoLog) || errors.Is(p.failure, errRefused) || api.Answered(p.failure)
}

// Heard notes any contact with a host.
func (l *Log) Heard(host string) {
	mayLack := false
	l.peers.update(host, func(p *peer) {
		if sent := l.Now().Add(-inTransit); p.isInformed && p.failure == nil && sent.After(p.completeAt) {
			p.completeAt = sent
		}
		isBack := p.failure != nil && !p.isAnswering() && !p.isBusy
		if isBack {
			p.failedAt = time.Time{}
		}
		mayLack = isBack || (!p.isInformed && p.failure == nil && !p.isBusy)
	})
	if mayLack {
		l.Wake()
	}
}

// Run exchanges entries with the other hosts, and removes old ones, until ctx ends.
func (l *Log) Run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	var flushed, pruned time.Time
	for {
		endPass := task.Begin(ctx)
		if l.Now().Sub(pruned).Abs() >= time.Hour { // the retention may not be known at first
			pruned = l.Now()
			l.prune(ctx)
		}
		if l.Now().Sub(flushed).Abs() >= retryPause/4 { // a flood must not cause a write for each of its events
			flushed = l.Now()
			l.flush()
			l.ImportAuditFiles()
		}
		l.inform(ctx, &calls)
		endPass()

		select {
		case <-l.wake:
		case <-time.After(task.UntilTick(ctx, retryPause)):
		case <-ctx.Done():
		}
		if !wait.Sleep(ctx, gatherPause) {
			return
		}
	}
}

// inform starts an exchange with each host that may lack an entry of this one. None of them delays another.
func (l *Log) inform(ctx context.Context, calls *sync.WaitGroup) {
	written := l.store.written.Load()
	for _, host := range l.Known() {
		isDue := false
		l.peers.update(host, func(p *peer) {
			isCurrent := p.isInformed && p.informedAt == written
			isResting := p.failure != nil && l.Now().Sub(p.failedAt).Abs() < retryPause
			isDue = !p.isBusy && !isCurrent && !isResting
			p.isBusy = p.isBusy || isDue
		})
		if !isDue {
			continue
		}
		calls.Go(func() {
			if err := l.exchange(ctx, host); err != nil {
				l.Log.Debug("cannot exchange the log with a host", "host", host, "err", err)
			}
			l.peers.update(host, func(p *peer) { p.isBusy = false })
			if l.store.written.Load() != written {
				l.Wake()
			}
		})
	}
}

// Sync makes an exchange with each other host that answers, and waits for that.
func (l *Log) Sync(ctx context.Context) {
	l.flush()
	l.exchangeWith(ctx, hosts.Group{Names: l.Known(), Timeout: callTimeout})
}

// exchangeWith does not wait again for a host that is known to be silent.
func (l *Log) exchangeWith(ctx context.Context, group hosts.Group) hosts.Missing {
	return hosts.Tell(ctx, group, func(ctx context.Context, host string) error {
		if p := l.peers.get(host); p.isSilent(l.Now()) {
			return p.failure
		}
		return l.exchange(ctx, host)
	})
}

func (l *Log) exchange(ctx context.Context, host string) error {
	began := l.Now()
	written := l.store.written.Load()
	last, err := l.converse(ctx, host)
	if errors.Is(err, context.Canceled) { // that says nothing about the host
		return err
	}

	l.peers.update(host, func(p *peer) {
		p.failure = err
		p.failedAt = l.Now()
		if err != nil {
			return
		}
		p.completeAt = began
		p.unwritten = last.Unwritten
		if last.Refused != "" { // this host has its entries, and Run tries again later
			p.failure = fmt.Errorf("%w: %s", errRefused, last.Refused)
			return
		}
		p.isInformed = true
		p.informedAt = written
	})
	return err
}

// converse has steps 2 and 3, and returns the last answer.
func (l *Log) converse(ctx context.Context, host string) (message, error) {
	var answer message
	for isFirst := true; ; isFirst = false {
		theirs := answer.Has
		if answer.Refused != "" {
			theirs = nil
		}
		request, err := l.store.compose(theirs)
		if err != nil {
			return message{}, err
		}
		if !isFirst && !answer.More && len(request.Parts) == 0 {
			return answer, nil
		}

		refused := answer.Refused
		answer, err = l.call(ctx, host, request)
		if err != nil {
			return message{}, err
		}
		if refused != "" {
			answer.Refused = refused
		}
		if err := l.receive(answer.Parts); err != nil {
			return message{}, err
		}
	}
}

func (l *Log) call(ctx context.Context, host string, request message) (message, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return callExchange.Do(ctx, l.Peers, host, request)
}

func (l *Log) answer(_ context.Context, host string, request message) (message, error) {
	if request.Has == nil {
		request.Has = progress{}
	}
	refusal := l.receive(request.Parts)
	answer, err := l.store.compose(request.Has)
	if err != nil {
		return message{}, err
	}
	if refusal != nil {
		answer.Refused = refusal.Error()
	}
	answer.Unwritten = l.unwrittenGap()
	l.peers.update(host, func(p *peer) {
		if errors.Is(p.failure, errNoLog) { // it has been upgraded
			p.failure = nil
		}
	})
	return answer, nil
}

// receive stores what another host has sent. An entry of this host can come back only if its log was lost, as in a reinstallation.
func (l *Log) receive(parts []part) error {
	added, err := l.store.merge(parts)
	if err != nil {
		return err
	}
	for _, p := range added {
		wasLost := p.Host == l.Host && p.Time.After(l.horizon()) // and not removed here before there
		if !wasLost {
			continue
		}
		for _, r := range p.Records {
			l.abandon(r.entry)
		}
		l.noteLoss()
	}
	return nil
}

// abandon ends an entry whose command no daemon of this host can follow any more.
func (l *Log) abandon(e api.LogEntry) {
	if e.Result == api.AuditRunning && e.Time.Before(l.opened) {
		e.Result = api.Unknown
		e.Detail = "the host has lost its state before the end was recorded"
		l.Revise(e)
	}
}

// noteLoss records, once for each daemon, since when this host may have had entries that no other host has.
func (l *Log) noteLoss() {
	sources, err := l.store.sources()
	i := slices.IndexFunc(sources, func(s source) bool { return s.Host == l.Host && s.Time.Before(l.opened) })
	if err != nil || i < 0 {
		return
	}
	l.Record(api.LogEntry{
		ID: api.LogEntriesLost + "/" + l.Host + "/" + l.opened.UTC().Format(time.RFC3339Nano), Type: api.LogEntriesLost, Event: true,
		Object: l.Host,
		Detail: l.Host + " had lost its log, and has got it back from the other hosts; its entries since " + stamp(sources[i].Time) +
			" may be missing",
	})
}

// unwrittenGap describes the entries that wait in memory, or returns nil.
func (l *Log) unwrittenGap() *api.LogGap {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		return nil
	}
	return &api.LogGap{Host: l.Host, Since: l.failedAt, Problem: "it cannot write its log: " + api.OneLine(l.failure.Error())}
}

// PeerRoutes answer the other hosts.
func (l *Log) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{callExchange.Handle(l.answer), callAudit.Handle(l.answerAudit), callScopedAudit.Handle(l.answerScopedAudit)}
}
