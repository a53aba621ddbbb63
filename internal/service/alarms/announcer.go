package alarms

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/service/notify"
)

// How long a condition must last before it is announced. The margins absorb the jitter of the rounds.
const (
	holdCritical = 2*Interval - time.Second
	holdWarning  = 3*Interval - time.Second
	// holdDrained applies to a drained host, which is expected to reboot.
	holdDrained = 15 * time.Minute
	// holdShort applies to the end of an alarm, and to an alarm that joins the message of another.
	holdShort = Interval - time.Second
	// While further objects keep failing, a message waits up to maxStorm, or maxSpread if it would only name more of them.
	maxStorm  = 4*Interval - time.Second
	maxSpread = 5 * time.Minute
)

// standInRounds is how often a host leaves a due event to the first in rank.
const standInRounds = 3

// Limits of an alarm in an event.
const (
	maxText    = 600 // characters of the title and of the detail
	maxObjects = 50  // for each cause
)

// announcer turns surveys into events. Every host tracks the times, so that a successor need not start them again.
type announcer struct {
	since map[facet]time.Time // the start of the survey that first found it
	ended map[facet]time.Time // the same for the end of one that was announced
	// neglected counts the consecutive rounds in which an event was due, by key, while another host ranks first.
	neglected map[string]int
	// stories are added to the events that raise alarms, by key.
	stories map[string]string
}

// track notes when each facet was first found.
func (an *announcer) track(f findings) {
	before := an.since
	an.since = map[facet]time.Time{}
	for _, a := range f.alarms {
		for _, part := range facetsOf(a) {
			an.since[part] = earliest(before, part, f.began)
			delete(an.ended, part)
		}
	}
}

func earliest(times map[facet]time.Time, part facet, fallback time.Time) time.Time {
	if t, ok := times[part]; ok {
		return t
	}
	return fallback
}

// announce queues the events that are due, and reports whether there were any.
func (an *announcer) announce(d *document, f findings, now time.Time) bool {
	an.neglected = nil
	events := an.markRaised(d, an.due(d, f, now), f.self, now)
	events = append(events, d.markCleared(an.recede(d, f, now), f.self, now)...)
	d.post(d.Targets.keys(), events...)
	return len(events) > 0
}

// standIn is announce for a host that is not the first in rank. It queues the events of its own alarms that stay due, because
// the first may be unable to fetch them.
func (an *announcer) standIn(d *document, f findings, now time.Time) bool {
	before := an.neglected
	an.neglected = map[string]int{}
	leftToFirst := func(a api.Alarm) bool {
		an.neglected[a.Key] = before[a.Key] + 1
		return !slices.Contains(a.Hosts, f.self) || an.neglected[a.Key] <= standInRounds
	}
	raised := slices.DeleteFunc(an.due(d, f, now), func(u update) bool { return leftToFirst(u.alarm) })
	cleared := slices.DeleteFunc(an.recede(new(d.clone()), f, now), leftToFirst)
	events := append(an.markRaised(d, raised, f.self, now), d.markCleared(cleared, f.self, now)...)
	d.post(d.Targets.keys(), events...)
	return len(events) > 0
}

func (an *announcer) markRaised(d *document, updates []update, self string, now time.Time) (events []notify.Event) {
	for _, u := range updates {
		e := event(notify.Raised, u.alarm, self, now)
		e.Text += u.note()
		if story := an.stories[u.alarm.Key]; story != "" {
			e.Text += "; " + story
		}
		announced := shortened(widened(u.alarm, u.known))
		announced.Since = time.Time{} // a host with release 0.6.0 would drop it, and then have another document
		d.Announced.put(u.alarm.Key, &announced, self, now)
		events = append(events, e)
	}
	return events
}

func (d *document) markCleared(alarms []api.Alarm, self string, now time.Time) (events []notify.Event) {
	for _, a := range alarms {
		d.Announced.put(a.Key, nil, self, now)
		events = append(events, event(notify.Cleared, a, self, now))
	}
	return events
}

func shortened(a api.Alarm) api.Alarm {
	a.Title, a.Detail = fmt.Sprintf("%.*s", maxText, a.Title), fmt.Sprintf("%.*s", maxText, a.Detail)
	return a
}

func event(eventType string, a api.Alarm, host string, now time.Time) notify.Event {
	a = shortened(a)
	a.Causes = maps.Clone(a.Causes)
	for cause, objects := range a.Causes {
		a.Causes[cause] = objects[:min(len(objects), maxObjects)]
	}
	return notify.Event{Type: eventType, Time: now.UTC(), Alarm: &a, Host: host, Text: notify.Describe(eventType, a)}
}

// due returns the alarms that are new or have become worse, once one of them has lasted long enough and the trouble has
// stopped spreading.
func (an *announcer) due(d *document, f findings, now time.Time) (all []update) {
	ripe, spreading, overdue := false, false, false
	for _, a := range f.alarms {
		u := d.updateOf(a, now)
		if len(u.news) == 0 || !d.silencedUntil(a, now).IsZero() {
			continue
		}
		var oldest time.Duration
		for _, part := range u.news {
			oldest = max(oldest, f.began.Sub(an.since[part]))
		}
		if oldest < holdDrained && f.expected(a) {
			continue
		}
		spreading = spreading || slices.ContainsFunc(u.news, func(part facet) bool { return f.began.Sub(an.since[part]) < holdCritical })
		if oldest < holdShort {
			continue
		}
		all = append(all, u)
		ripe = ripe || oldest >= holdWarning || oldest >= holdCritical && a.Severity == api.SeverityCritical
		overdue = overdue || oldest >= maxSpread || oldest >= maxStorm && !u.onlySpread()
	}
	if !ripe || spreading && !overdue {
		return nil
	}
	return all
}

// recede forgets the announced facets that have certainly ended, so that they are sent again if they return. It returns
// the alarms that have ended whole.
func (an *announcer) recede(d *document, f findings, now time.Time) (cleared []api.Alarm) {
	before, current := an.ended, map[string]api.Alarm{}
	an.ended = map[facet]time.Time{}
	for _, a := range f.alarms {
		current[a.Key] = a
	}
	for _, key := range d.Announced.keys() {
		known, gone := *d.Announced[key].Value, map[facet]bool{}
		visible := f.wouldShow(known)
		for _, part := range facetsOf(known) {
			if _, present := an.since[part]; !present && visible {
				an.ended[part] = earliest(before, part, f.began)
				gone[part] = f.began.Sub(an.ended[part]) >= holdShort
			}
		}
		a, present := current[key]
		switch {
		case gone[facet{key: key}]:
			cleared = append(cleared, known)
		case !present, d.outlastsSilence(a, now): // a change would hide the end of the silence
		default:
			if next := receded(known, a, gone); !slices.Equal(facetsOf(next), facetsOf(known)) || !slices.Equal(next.Hosts, known.Hosts) {
				d.Announced.put(key, &next, f.self, now)
			}
		}
	}
	return cleared
}

// expected reports whether an alarm is one that the reboot of a drained host causes.
func (f findings) expected(a api.Alarm) bool {
	parts := strings.Split(a.Key, "/")
	drained := len(parts) > 1 && f.hosts[parts[1]].Drained
	if _, stranded := a.Causes[alarm.NoTakeover.Cause]; stranded { // the other hosts report that
		drained = slices.ContainsFunc(slices.Collect(maps.Values(f.hosts)), func(h knownHost) bool { return h.Drained })
	}
	return drained && alarm.Is(a, func(t *alarm.Type) bool { return t.Reboot })
}

// wouldShow reports whether the survey would have found an alarm if it still applied: one of the hosts that reported it
// has given a complete answer, or none of them belongs to the cluster any more.
func (f findings) wouldShow(a api.Alarm) bool {
	if host, ok := strings.CutPrefix(a.Key, "host/"); ok && !f.complete {
		a.Hosts = []string{host} // only that host can tell whether it renews its leases
	}
	members := slices.DeleteFunc(slices.Clone(a.Hosts), func(host string) bool { _, known := f.hosts[host]; return !known })
	return len(members) == 0 || slices.ContainsFunc(members, func(host string) bool {
		r := f.reports[host]
		hidden := alarm.LacksStorage(host, r.Alarms) && alarm.Is(a, func(t *alarm.Type) bool { return t.Shared || t.Follows })
		return r.Settled && !hidden
	})
}
