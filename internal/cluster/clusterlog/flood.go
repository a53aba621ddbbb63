package clusterlog

import (
	"cmp"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Limits of the events and refusals that one host records. Beyond them, one entry in each hour stands for all of a type.
const (
	maxPerHour = 30     // of one type, about one guest or other object
	maxPerDay  = 10_000 // in total
)

// floods counts the events and refusals. Summarizing them bounds the size of the log, so nothing is removed before its time.
type floods struct {
	hour, day time.Time
	inHour    map[subject]int
	inDay     int
	summaries map[subject]api.LogEntry // of this hour
	changed   map[string]api.LogEntry  // the summaries that take has yet to return, by ID
}

// subject is what a flood consists of. The object is empty for that of a whole host.
type subject struct{ entryType, object, user string }

// absorbs reports whether an entry has been added to a summary, and must not be stored.
func (f *floods) absorbs(e api.LogEntry, now time.Time) bool {
	if !e.Event && e.Result != api.AuditRefused {
		return false
	}
	f.advance(now)

	about := subject{e.Type, cmp.Or(e.Object, strings.Join(e.Guests, " ")), e.User}
	isAboutHost := strings.HasPrefix(e.Type, api.EventHost+".") // the floods of guests must not hide a failure
	switch {
	case f.inHour[about] >= maxPerHour:
	case f.inDay >= maxPerDay && !isAboutHost:
		about = subject{entryType: e.Type}
		e = api.LogEntry{ID: e.ID, Time: e.Time, Type: e.Type, Event: e.Event, Host: e.Host, Result: e.Result, Detail: e.Detail}
	default:
		f.inHour[about]++
		f.inDay++
		return false
	}

	earlier := f.summaries[about]
	e.ID = cmp.Or(earlier.ID, e.ID+"/flood")
	e.Repeats = earlier.Repeats + 1
	f.summaries[about] = e
	if f.changed == nil {
		f.changed = map[string]api.LogEntry{}
	}
	f.changed[e.ID] = e
	return true
}

// advance begins new counts with each hour and day.
func (f *floods) advance(now time.Time) {
	if hour := now.Truncate(time.Hour); !hour.Equal(f.hour) {
		f.hour = hour
		f.inHour = map[subject]int{}
		f.summaries = map[subject]api.LogEntry{}
	}
	if day := now.Truncate(24 * time.Hour); !day.Equal(f.day) {
		f.day = day
		f.inDay = 0
	}
}

// take returns the summaries that have changed since its last call.
func (f *floods) take() (changes []change) {
	for _, e := range f.changed {
		changes = append(changes, change{entry: e, replaces: true})
	}
	f.changed = nil
	return changes
}
