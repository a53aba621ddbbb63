// Package calendar evaluates the calendar events of systemd.time(7) with systemd-analyze.
//
// systemd skips a time of day that daylight saving time skips, and can repeat one that it repeats. Events are therefore
// evaluated on the wall clock, and each result is mapped to exactly one instant.
package calendar

import (
	"cmp"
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
	"virtlvm/internal/base/timezone"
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

var (
	// abbreviation matches those that end the times which virtlvm prints. Some zones have only numbers.
	abbreviation = regexp.MustCompile(`^([A-Z]{3,5}|[+-]\d\d(\d\d)?)$`)
	everyDay     = regexp.MustCompile(`(?i)^(?:daily|every day) (?:at )?(\d)`)
	twelveHours  = regexp.MustCompile(`(?i)(^| )(\d\d?)(:\d\d)? ?([ap]m)$`)
	cronLine     = regexp.MustCompile(`^([\d*/,-]+ ){3}\S+ \S+$`)
)

// Split separates an event from the time zone at its end, if it has one. That can be an abbreviation; see timezone.Resolve.
// Spellings that systemd lacks, such as "Never", "@daily" and "daily at 2am", become those that it has.
func Split(schedule string) (event, zone string) {
	words := strings.Fields(schedule)
	if last := len(words) - 1; last > 0 && isZone(words[last]) {
		zone = words[last]
		words = words[:last]
	}
	event = strings.Join(words, " ")
	if strings.EqualFold(event, api.Never) {
		return api.Never, zone
	}
	if slices.Contains([]string{"@hourly", "@daily", "@monthly", "@yearly"}, event) { // cron's week begins on another day
		return event[1:], zone
	}
	return with24Hours(everyDay.ReplaceAllString(event, "$1")), zone
}

func isZone(word string) bool {
	return abbreviation.MatchString(word) || timezone.Named(word) != "" || timezone.Valid(word)
}

func with24Hours(event string) string {
	match := twelveHours.FindStringSubmatch(event)
	if match == nil {
		return event
	}
	clock, err := time.Parse(time.Kitchen, match[2]+cmp.Or(match[3], ":00")+strings.ToUpper(match[4]))
	if err != nil {
		return event
	}
	return strings.TrimSuffix(event, match[0]) + match[1] + clock.Format("15:04")
}

// LocalZone returns the name of this host's time zone.
func LocalZone() string {
	link, err := os.Readlink("/etc/localtime") // without it, the zone is UTC
	if _, name, _ := strings.Cut(link, "zoneinfo/"); err == nil && timezone.Valid(name) {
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
	isInvalid := strings.Contains(string(res.Stderr), "Failed to parse")
	switch {
	case isInvalid && cronLine.MatchString(event):
		return time.Time{}, api.Errorf(api.KindBadRequest, "invalid schedule %q: it is in the format of cron; specify a calendar event "+
			"such as '02:00' or 'Mon..Fri 02:00' (see systemd.time(7))", event)
	case isInvalid:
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
