package alarm

import (
	"time"

	"virtlvm/internal/api"
)

// Date sets the Since of alarms: that of an earlier alarm with the same key, or else now.
func Date(alarms, earlier []api.Alarm, now time.Time) {
	since := map[string]time.Time{}
	for _, a := range earlier {
		since[a.Key] = a.Since
	}
	for i, a := range alarms {
		alarms[i].Since = Earlier(since[a.Key], now.UTC())
	}
}

// Earlier returns the earlier of two times, of which a zero one is unknown.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
