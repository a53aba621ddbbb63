// Package alarms lists the alarms of the cluster, stores silences and notification targets, and decides what is sent.
//
// Nothing here uses the shared storage, and there is no leader. Each host keeps a copy of one document in a local file,
// and merges it with that of every host that it calls. While a target exists, each host surveys all others in rounds.
// The first in rank among those that answer queues the events, and the first that can reach a target delivers them.
// Hosts that cannot reach each other both send, because a duplicate is better than a loss. So does a host whose own
// alarm the first leaves unannounced.
package alarms

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/service/notify"
)

// Interval is the time between two rounds.
const Interval = 15 * time.Second

// Options are the dependencies of a Service.
type Options struct {
	Host    string
	Path    string // of the file
	Observe func(context.Context) Observation
	Removed func(host string) bool
	Peers   api.Caller
	Send    func(context.Context, notify.Target, notify.Message) error
	Now     func() time.Time
	Log     *slog.Logger
	History History
	// Story, which may be nil, describes the open outage of a host, or returns "".
	Story func(host string) string
}

// Service is the part of one host. Only one goroutine may call Run or Round.
type Service struct {
	Options
	store     store
	reporter  reporter
	election  election
	announcer announcer
	courier   courier
	ledger    ledger
	workers   sync.WaitGroup
}

// New returns a Service.
func New(o Options) *Service {
	return &Service{
		Options: o, store: store{path: o.Path, now: o.Now},
		reporter: reporter{host: o.Host, observe: o.Observe, now: o.Now},
		election: election{now: o.Now, callers: map[string]call{}},
		courier:  courier{now: o.Now, targets: map[string]*progress{}},
	}
}

// PeerRoutes answers the other hosts.
func (s *Service) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{callAlarms.Handle(s.answer)}
}

// Run sends notifications until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer s.Wait()
	ticks := time.NewTicker(Interval)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			task.Do(ctx, func() { s.Round(ctx) })
		case <-ctx.Done():
			return
		}
	}
}

// Wait waits for the deliveries that Round has started.
func (s *Service) Wait() { s.workers.Wait() }

// Round surveys the cluster, queues the events and starts the deliveries that are this host's turn.
func (s *Service) Round(ctx context.Context) {
	if st, _ := s.store.read(); len(st.Targets.keys()) == 0 { //nolint:errcheck // an unreadable file is an alarm
		s.announcer = announcer{}
		if s.courier.retain(document{}); len(st.Secrets) > 0 { // a new host, or one that was down, needs them
			s.survey(ctx, false)
		}
		return
	}
	found := s.survey(ctx, false)
	if ctx.Err() != nil {
		return
	}
	s.election.roundDone()
	standings := s.election.standings(found.standings)
	standings[s.Host] = s.standing()
	s.announcer.track(found)
	s.announcer.stories = s.stories(found)
	var doc document
	queued := false
	s.store.apply(func(st *state) {
		if first(standings, "") == s.Host {
			queued = s.announcer.announce(&st.document, found, s.Now())
		} else {
			queued = s.announcer.standIn(&st.document, found, s.Now())
		}
		doc = st.clone()
	})
	s.courier.retain(doc)
	for _, name := range doc.queues() {
		if events, due := s.courier.begin(doc, name, mayDeliver(standings, s.Host, name)); due {
			s.workers.Go(func() { s.deliver(ctx, doc, name, events, found.answered()) })
		}
	}
	if queued {
		s.workers.Go(func() { s.push(ctx, found.answered()) })
	}
}

// deliver sends the events of a queue, or a heartbeat if there are none, and tells the other hosts.
func (s *Service) deliver(ctx context.Context, doc document, name string, events []notify.Event, hosts []string) {
	m := s.message(doc, notify.TypeHeartbeat)
	if len(events) > 0 {
		m.Type, m.Events = notify.TypeEvents, events
	}
	t, behind := doc.destination(name)
	var err error
	if t.Mail == nil || len(t.Mail.To) > 0 {
		err = s.Send(ctx, t, m)
	}
	if refusal, partly := errors.AsType[*notify.Refusal](err); partly {
		s.Log.Warn("cannot deliver a notification to all recipients; will retry", "target", name, "err", err)
		behind = append(behind, refusal.Recipients...)
	} else if err != nil {
		s.Log.Warn("cannot deliver a notification; will retry", "target", name, "err", err)
		s.courier.end(name, err)
		return
	}
	s.Log.Info("delivered a notification", "target", name, "type", m.Type, "events", len(events))
	s.store.apply(func(st *state) {
		st.markDelivered(name, events)
		var queues []string
		for _, recipient := range behind {
			queues = append(queues, queueOf(t.Name, recipient))
		}
		st.post(queues, events...)
		st.Deliveries.put(t.Name, &m.Time, s.Host, s.Now())
	})
	s.courier.end(name, nil)
	s.push(ctx, hosts)
}

func (s *Service) message(doc document, messageType string) notify.Message {
	return notify.Message{Type: messageType, Sender: s.Host, Time: s.Now().UTC(), Active: len(doc.Announced.keys())}
}

// Restarted queues the automatic restart of a guest on this host.
func (s *Service) Restarted(guest, text string) { s.postEvent(notify.Restarted, guest, text) }

// Moved reports an automatic migration from this host.
func (s *Service) Moved(guest, text string) { s.postEvent(notify.Moved, guest, text) }

func (s *Service) postEvent(eventType, guest, text string) {
	s.store.apply(func(st *state) {
		st.post(st.Targets.keys(), notify.Event{Type: eventType, Time: s.Now().UTC(), Guest: guest, Host: s.Host, Text: s.Host + " " + text})
	})
}
