package alarms

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/service/notify"
)

const (
	// keepEvents and maxEvents bound the events that wait for a target.
	keepEvents = 7 * 24 * time.Hour
	maxEvents  = 1000
	// keepCleared is how long the end of an alarm is remembered. A host that returns later causes a second end.
	keepCleared = 30 * 24 * time.Hour
	maxSilence  = 366 * 24 * time.Hour
)

// document is what all hosts share. Copies can be merged in any order, with the same result.
type document struct {
	Targets    table[storedTarget] `json:"targets,omitempty"`    // by name
	Silences   table[time.Time]    `json:"silences,omitempty"`   // their ends, by key
	Announced  table[api.Alarm]    `json:"announced,omitempty"`  // the alarms that were raised and not cleared, by key
	Deliveries table[time.Time]    `json:"deliveries,omitempty"` // the last to each target
	Outbox     map[string]letter   `json:"outbox,omitempty"`     // by the ID of the event
	// Secrets are other settings that must not be on the shared storage. Release 0.2.0 neither stores nor passes them on.
	Secrets table[string] `json:"secrets,omitempty"`
}

// entry is a value with the time and author of its last change. Without a value, it records a deletion.
type entry[T any] struct {
	Changed int64  `json:"changed"` // nanoseconds since 1970
	By      string `json:"by"`
	Value   *T     `json:"value,omitempty"`
}

// table is a map in which the last change of each entry wins. Stored values are never modified.
type table[T any] map[string]entry[T]

// put changes an entry, or deletes it if value is nil. The change supersedes the previous one whatever the clocks say.
func (t *table[T]) put(key string, value *T, by string, now time.Time) {
	t.merge(table[T]{key: {max(now.UnixNano(), (*t)[key].Changed+1), by, value}})
}

func (t *table[T]) merge(other table[T]) {
	if *t == nil {
		*t = table[T]{}
	}
	for key, e := range other {
		have := (*t)[key]
		if order := cmp.Or(cmp.Compare(e.Changed, have.Changed), cmp.Compare(e.By, have.By)); order > 0 || order == 0 && e.size() > have.size() {
			(*t)[key] = e
		}
	}
}

// size tells two copies of one change apart: an older release drops the fields that it does not know.
func (e entry[T]) size() int {
	data, _ := json.Marshal(e.Value) // it was decoded or validated before
	return len(data)
}

// keys lists the entries that have a value, in order.
func (t table[T]) keys() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(key string) bool { return t[key].Value == nil })
}

// letter is an event and the targets that have not received it. Once all have, only its time remains.
type letter struct {
	Time  int64         `json:"time"` // nanoseconds since 1970
	To    []string      `json:"to,omitempty"`
	Event *notify.Event `json:"event,omitempty"`
}

// only returns the letter for those of its targets that keep selects.
func (l letter) only(keep func(target string) bool) letter {
	if l.To = slices.DeleteFunc(slices.Clone(l.To), func(target string) bool { return !keep(target) }); len(l.To) == 0 {
		l.To, l.Event = nil, nil
	}
	return l
}

func (d *document) merge(other document) {
	d.Targets.merge(other.Targets)
	d.Secrets.merge(other.Secrets)
	d.Silences.merge(other.Silences)
	d.Announced.merge(other.Announced)
	d.Deliveries.merge(other.Deliveries)
	if d.Outbox == nil {
		d.Outbox = map[string]letter{}
	}
	for id, l := range other.Outbox {
		if have, ok := d.Outbox[id]; ok {
			l = have.only(func(target string) bool { return slices.Contains(l.To, target) })
		}
		d.Outbox[id] = l
	}
}

func (d document) clone() (c document) {
	c.merge(d)
	return c
}

// digest is equal for equal copies.
func (d document) digest() string {
	data, _ := json.Marshal(d) // it contains only what was encoded or validated before
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// prune drops what has expired. The deletion of a target is kept for good, so that no host brings its secrets back.
func (d *document) prune(now time.Time) {
	older := func(at int64, age time.Duration) bool { return at < now.Add(-age).UnixNano() }
	maps.DeleteFunc(d.Silences, func(_ string, e entry[time.Time]) bool { return older(e.Changed, maxSilence) })
	maps.DeleteFunc(d.Announced, func(_ string, e entry[api.Alarm]) bool { return e.Value == nil && older(e.Changed, keepCleared) })
	ids := d.letters()
	for i, id := range ids {
		if i < len(ids)-maxEvents || older(d.Outbox[id].Time, keepEvents) {
			delete(d.Outbox, id)
		}
	}
}

// letters lists the outbox, oldest first.
func (d document) letters() []string {
	return slices.SortedFunc(maps.Keys(d.Outbox), func(a, b string) int {
		return cmp.Or(cmp.Compare(d.Outbox[a].Time, d.Outbox[b].Time), cmp.Compare(a, b))
	})
}

// post queues events for targets. They follow all that wait, whatever the clocks say.
func (d *document) post(to []string, events ...notify.Event) {
	if len(to) == 0 {
		return
	}
	var last int64
	for _, l := range d.Outbox {
		if len(l.To) > 0 {
			last = max(last, l.Time)
		}
	}
	for _, e := range events {
		e.ID, last = rand.Text(), max(e.Time.UnixNano(), last+1)
		d.Outbox[e.ID] = letter{last, to, &e}
	}
}

// waiting returns the events that a target has not received, oldest first.
func (d document) waiting(target string) (events []notify.Event) {
	for _, id := range d.letters() {
		if l := d.Outbox[id]; l.Event != nil && slices.Contains(l.To, target) {
			events = append(events, *l.Event)
		}
	}
	return events
}

// markDelivered records that events no longer wait for a target.
func (d *document) markDelivered(target string, events []notify.Event) {
	for _, e := range events {
		if l, ok := d.Outbox[e.ID]; ok {
			d.Outbox[e.ID] = l.only(func(other string) bool { return other != target })
		}
	}
}
