package alarms

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/service/notify"
)

// limit is the time within which an event must arrive.
const limit = 2 * time.Minute

// world is a cluster of the hosts a, b and c in simulated time. Calls to a host that is off hang.
type world struct {
	history sharedHistory
	t       *testing.T
	dir     string

	mu       sync.Mutex
	hosts    map[string]*host
	removed  string
	noSAN    bool
	cut      func(from, to string) bool
	refuse   func(host, target string) bool
	unknown  string // a recipient that the mail server refuses
	starts   int
	attempts int
	observed int
	received map[string][]notify.Message // by target
}

type host struct {
	*Service // nil while it is off
	stop     func()
	alarms   []api.Alarm
	drained  bool
}

func simulate(t *testing.T, name string, test func(*testing.T, *world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, dir: t.TempDir(), hosts: map[string]*host{"a": {}, "b": {}, "c": {}}, received: map[string][]notify.Message{}}
			for _, name := range []string{"b", "a", "c"} {
				w.start(name)
				defer w.off(name)
				time.Sleep(4 * time.Second)
			}
			test(t, w)
		})
	})
}

func (w *world) with(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) start(name string) {
	ctx, cancel := context.WithCancel(context.Background())
	s := New(Options{
		Host: name, Path: filepath.Join(w.dir, name), Now: time.Now, Log: slog.New(slog.DiscardHandler),
		History: &w.history,
		Observe: func(context.Context) Observation { return w.observe(name) },
		Removed: func(host string) (removed bool) {
			w.with(func() { removed = host == w.removed })
			return removed
		},
		Peers: api.CallerFunc(func(ctx context.Context, to, route string, in, out any) error {
			return w.call(ctx, name, to, route, in, out)
		}),
		Send: func(_ context.Context, t notify.Target, m notify.Message) error { return w.send(t, m) },
	})
	var running sync.WaitGroup
	w.with(func() {
		w.starts++
		phase := time.Duration(w.starts) * time.Millisecond // events at the same instant have no fixed order
		running.Go(func() {
			time.Sleep(phase)
			s.Run(ctx)
		})
		w.hosts[name].Service, w.hosts[name].stop = s, func() {
			cancel()
			running.Wait()
		}
	})
}

func (w *world) off(name string) {
	w.hosts[name].stop()
	w.with(func() { w.hosts[name].Service = nil })
}

func (w *world) observe(name string) Observation {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.observed++
	o := Observation{Alarms: slices.Clone(w.hosts[name].alarms), Ready: true, Complete: !w.noSAN, Hosts: map[string]Membership{}}
	o.Drained = w.hosts[name].drained
	o.Empty = o.Drained
	for other := range w.hosts {
		if other != name && !w.noSAN {
			o.Hosts[other] = Membership{}
		}
	}
	if w.noSAN {
		o.Alarms = append(o.Alarms, alarm.NoVG.Raise(alarm.About{}).On(name))
	}
	return o
}

func (w *world) call(ctx context.Context, from, to, route string, in, out any) error {
	var h host
	w.with(func() {
		if w.cut == nil || !w.cut(from, to) {
			h = *w.hosts[to]
		}
	})
	if h.Service == nil {
		<-ctx.Done()
		return api.NewError(api.KindUnreachable, "cannot reach "+to)
	}
	routes := h.PeerRoutes()
	answer, err := routes[slices.IndexFunc(routes, func(r api.PeerRoute) bool { return r.Path == route })].Handle(ctx, from, func(q any) error { return recode(in, q) })
	return errors.Join(err, recode(answer, out))
}

func recode(from, to any) error {
	data, err := json.Marshal(from)
	return errors.Join(err, json.Unmarshal(data, to))
}

func (w *world) send(t notify.Target, m notify.Message) error {
	if t.Mail != nil {
		return w.mail(t.Mail.To, m)
	}
	refused := false
	w.with(func() {
		if refused = w.refuse != nil && w.refuse(m.Sender, t.Name); refused {
			w.attempts++
		} else {
			w.received[t.Name] = append(w.received[t.Name], m)
		}
	})
	if refused {
		time.Sleep(20 * time.Second)
		return errors.New("no response in time")
	}
	return nil
}

// mail stores a message under each recipient.
func (w *world) mail(to []string, m notify.Message) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, recipient := range to {
		switch {
		case recipient != w.unknown:
			w.received[recipient] = append(w.received[recipient], m)
		case len(to) == 1:
			err = errors.New("550 user unknown")
		default:
			err = &notify.Refusal{Recipients: []string{recipient}}
		}
	}
	return err
}

func target(name string) notify.Target {
	return notify.Target{Name: name, Webhook: &api.WebhookSettings{URL: "https://example.com/secret"}}
}

// set stores targets, and lets the hosts settle.
func (w *world) set(names ...string) {
	for _, name := range names {
		_, err := w.hosts["b"].Set(w.t.Context(), target(name))
		require.NoError(w.t, err)
	}
	time.Sleep(limit)
}

// raise replaces the alarms of a host with critical ones.
func (w *world) raise(name string, keys ...string) {
	w.with(func() {
		w.hosts[name].alarms = nil
		for _, key := range keys {
			a := api.Alarm{Key: key, Kind: alarm.KindProblem, Severity: api.SeverityCritical, Title: key, Hosts: []string{name}}
			w.hosts[name].alarms = append(w.hosts[name].alarms, a)
		}
	})
}

// take returns the messages to a target since the last call, as "SENDER: EVENT, ...".
func (w *world) take(target string) (all []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.received[target] {
		var events []string
		for _, e := range m.Events {
			if e.Alarm != nil {
				e.Guest = e.Alarm.Key
			}
			events = append(events, e.Type+" "+e.Guest)
		}
		if m.Type != notify.TypeEvents {
			events = append(events, m.Type)
		}
		all = append(all, m.Sender+": "+strings.Join(events, ", "))
	}
	delete(w.received, target)
	return all
}

// expect checks all that the target ops receives within a time.
func (w *world) expect(within time.Duration, messages ...string) {
	w.t.Helper()
	time.Sleep(within)
	assert.Equal(w.t, messages, w.take("ops"))
}
