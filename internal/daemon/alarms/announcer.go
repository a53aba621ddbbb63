package alarms

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/daemon/notify"
)

// How long a condition must last before it is announced. The margins absorb the jitter of the rounds.
const (
	holdCritical = 2*Interval - time.Second
	holdWarning  = 4*Interval - time.Second
	// holdDrained applies to a drained host, which is expected to reboot.
	holdDrained = 15 * time.Minute
	// holdShort applies to the end of an alarm, and to an alarm that joins the message of another.
	holdShort = Interval - time.Second
)

// maxText is the stored length of a title and of a detail, in characters.
const maxText = 400

// announcer turns surveys into events. Every host tracks the times, so that a successor need not start them again.
type announcer struct {
	since map[string]time.Time // by key: the start of the survey that first found an alarm
	ended map[string]time.Time // by key: the same for the end of an announced alarm
}

// track notes when each alarm was first found.
func (an *announcer) track(f findings) {
	before := an.since
	an.since = map[string]time.Time{}
	for _, a := range f.alarms {
		an.since[a.Key] = earliest(before, a.Key, f.began)
		delete(an.ended, a.Key)
	}
}

func earliest(times map[string]time.Time, key string, fallback time.Time) time.Time {
	if t, ok := times[key]; ok {
		return t
	}
	return fallback
}

// announce queues the events that are due, and reports whether there were any.
func (an *announcer) announce(d *document, f findings, now time.Time) bool {
	var events []notify.Event
	for _, a := range an.raised(d, f, now) {
		a.Title, a.Detail = fmt.Sprintf("%.*s", maxText, a.Title), fmt.Sprintf("%.*s", maxText, a.Detail)
		d.Announced.put(a.Key, &a, f.self, now)
		events = append(events, event(notify.Raised, a, f.self, now))
	}
	for _, a := range an.cleared(d, f) {
		d.Announced.put(a.Key, nil, f.self, now)
		events = append(events, event(notify.Cleared, a, f.self, now))
	}
	d.post(d.Targets.keys(), events...)
	return len(events) > 0
}

func event(eventType string, a api.Alarm, host string, now time.Time) notify.Event {
	return notify.Event{Type: eventType, Time: now.UTC(), Alarm: &a, Host: host, Text: notify.Describe(eventType, a)}
}

// raised returns the alarms that are new or have become worse, once one of them has lasted long enough.
func (an *announcer) raised(d *document, f findings, now time.Time) (all []api.Alarm) {
	due := false
	for _, a := range f.alarms {
		if known := d.Announced[a.Key].Value; known != nil && !worse(a, *known) {
			if slices.ContainsFunc(a.Hosts, func(host string) bool { return !slices.Contains(known.Hosts, host) }) {
				wider := *known // any of these hosts can later report its end
				wider.Hosts = slices.Compact(slices.Sorted(slices.Values(slices.Concat(known.Hosts, a.Hosts))))
				d.Announced.put(a.Key, &wider, f.self, now)
			}
			continue
		}
		age := f.began.Sub(an.since[a.Key])
		if age < holdShort || age < holdDrained && f.expected(a) || !d.silencedUntil(a.Key, now).IsZero() {
			continue
		}
		all, due = append(all, a), due || age >= holdWarning || age >= holdCritical && a.Severity == api.SeverityCritical
	}
	if !due {
		return nil
	}
	return all
}

// worse reports whether an alarm needs another message. One guest whose backup always fails must not hide the loss of
// the whole share, and guests that fail one after another must not cause a message each.
func worse(a, announced api.Alarm) bool {
	return a.Severity == api.SeverityCritical && announced.Severity != a.Severity || a.Guests >= 2*max(announced.Guests, 1)
}

// cleared returns the announced alarms that have certainly ended.
func (an *announcer) cleared(d *document, f findings) (all []api.Alarm) {
	before := an.ended
	an.ended = map[string]time.Time{}
	for _, key := range d.Announced.keys() {
		a := *d.Announced[key].Value
		if _, present := an.since[key]; present || !f.wouldShow(a) {
			continue
		}
		if an.ended[key] = earliest(before, key, f.began); f.began.Sub(an.ended[key]) >= holdShort {
			all = append(all, a)
		}
	}
	return all
}

// expected reports whether an alarm is one that the reboot of a drained host causes.
func (f findings) expected(a api.Alarm) bool {
	parts := strings.Split(a.Key, "/")
	return len(parts) > 1 && f.hosts[parts[1]].Drained && alarm.Is(a, func(t *alarm.Type) bool { return t.Reboot })
}

// wouldShow reports whether the survey would have found an alarm if it still applied: one of the hosts that reported it
// has given a complete answer, or none of them belongs to the cluster any more.
func (f findings) wouldShow(a api.Alarm) bool {
	if host, ok := strings.CutPrefix(a.Key, "host/"); ok && !f.complete {
		a.Hosts = []string{host} // only that host can tell whether it renews its leases
	}
	members := slices.DeleteFunc(slices.Clone(a.Hosts), func(host string) bool { _, known := f.hosts[host]; return !known })
	return len(members) == 0 || slices.ContainsFunc(members, func(host string) bool {
		r, storage := f.reports[host], alarm.NoVG.KeyOf(alarm.About{Host: host})
		blind := slices.ContainsFunc(r.Alarms, func(other api.Alarm) bool { return other.Key == storage })
		return r.Settled && (!blind || !alarm.Is(a, func(t *alarm.Type) bool { return t.Shared }))
	})
}
