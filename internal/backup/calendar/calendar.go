// Package calendar evaluates the calendar events of systemd.time(7) with systemd-analyze.
//
// systemd skips a time of day that daylight saving time skips, and can repeat one that it repeats. Events are therefore
// evaluated on the wall clock, and each result is mapped to exactly one instant.
package calendar

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Calendar caches its results. It is safe for concurrent use.
type Calendar struct {
	Runner run.Runner

	mu   sync.Mutex
	gaps []gap
}

// gap is a period of wall-clock time in which an event does not occur. until is its next occurrence, or zero.
type gap struct {
	event       string
	from, until time.Time
}

// Split separates an event from the time zone at its end, if it has one.
func Split(schedule string) (event, zone string) {
	words := strings.Fields(schedule)
	if last := len(words) - 1; last > 0 && ValidZone(words[last]) {
		return strings.Join(words[:last], " "), words[last]
	}
	return strings.Join(words, " "), ""
}

// ValidZone reports whether a name is that of a time zone which is the same on every host.
func ValidZone(name string) bool {
	_, err := time.LoadLocation(name)
	return err == nil && name != "" && name != "Local" && name != "localtime"
}

// LocalZone returns the name of this host's time zone.
func LocalZone() string {
	link, err := os.Readlink("/etc/localtime") // without it, the zone is UTC
	if _, name, _ := strings.Cut(link, "zoneinfo/"); err == nil && ValidZone(name) {
		return name
	}
	return "UTC"
}

func sameClockIn(t time.Time, zone *time.Location) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
}

// Next returns the first occurrence of an event after a time, or the zero time if there is none.
func (c *Calendar) Next(ctx context.Context, event, zone string, after time.Time) (time.Time, error) {
	location, err := time.LoadLocation(zone)
	if err != nil || event == api.Never {
		return time.Time{}, err
	}
	for wall := sameClockIn(after.In(location), time.UTC); ; {
		if wall, err = c.nextOnWallClock(ctx, event, wall); wall.IsZero() {
			return wall, err
		}
		if next := sameClockIn(wall, location); next.After(after) {
			return next.UTC(), nil
		}
	}
}

var elapse = regexp.MustCompile(`(?m)^ *(?:Next elapse|\(in UTC\)): (?:never|\w+ (\S+ \S+) UTC)$`)

func (c *Calendar) nextOnWallClock(ctx context.Context, event string, after time.Time) (time.Time, error) {
	const maxGaps = 1024
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range slices.Backward(c.gaps) {
		if g.event == event && !after.Before(g.from) && (g.until.IsZero() || after.Before(g.until)) {
			return g.until, nil
		}
	}
	res, err := c.Runner.Run(ctx, run.Cmd{Name: "systemd-analyze", Args: []string{"calendar", fmt.Sprint("--base-time=@", max(0, after.Unix()), ".999999"), "--", event + " UTC"}})
	match := elapse.FindSubmatch(res.Stdout)
	switch {
	case strings.Contains(string(res.Stderr), "Failed to parse"):
		return time.Time{}, api.Errorf(api.KindBadRequest, "invalid schedule %q; specify a calendar event such as 'daily' or 'Mon..Fri 02:00' (see systemd.time(7))", event)
	case err != nil:
		return time.Time{}, fmt.Errorf("cannot evaluate the schedule %q: %w", event, err)
	case match == nil:
		return time.Time{}, fmt.Errorf("cannot evaluate the schedule %q: systemd-analyze printed %q", event, res.Stdout)
	}
	next, err := time.Parse(time.DateTime, string(match[1]))
	if err != nil && len(match[1]) > 0 { // it is empty for "never"
		return time.Time{}, fmt.Errorf("cannot evaluate the schedule %q: %w", event, err)
	}
	c.gaps = append(c.gaps[max(0, len(c.gaps)-maxGaps):], gap{event, after, next})
	return next, nil
}
