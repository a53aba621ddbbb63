package parse

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/timezone"
)

// Period is the day, minute or instant that a text names. End is its last second.
type Period struct {
	Start, End time.Time
	IsDay      bool
}

func instant(t time.Time) Period { return Period{Start: t, End: t} }

// maxTime limits the text of a time, in bytes.
const maxTime = 100

var (
	// timeOfDay has the groups date, hours and minutes, seconds, AM or PM, and what follows.
	timeOfDay = regexp.MustCompile(`(?i)^(?:(.*?)(?: at | |T|_))?(\d{1,2}:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([AP]M)\b)? ?(.*)$`)
	// finalYear matches what follows the time in the output of date(1).
	finalYear = regexp.MustCompile(`^(?:(.*) )?(\d{4})$`)
	// utcOffset has the groups sign, hours and minutes. Go and mail programs add the abbreviation.
	utcOffset   = regexp.MustCompile(`^(?:UTC|GMT)?([+-])([01]?\d)(?::?([0-5]\d))?(?: \(?[A-Z]+\)?)?$`)
	weekday     = regexp.MustCompile(`(?i)^(mon|tue|wed|thu|fri|sat|sun)[a-z]* `)
	yearAtEnd   = regexp.MustCompile(`^\d\d?[/-]\d\d?[/-]\d\d(\d\d)?$`)
	errNoTime   = errors.New(`specify a date such as 2027-03-01, a time such as "2027-03-01 06:00", or an age such as 90m or 7d`)
	errDayFirst = errors.New("the order of its day and month is unclear; specify a date that begins with the year, such as 2027-03-01")
)

// Time reads a date, a time of today, both, "now", a duration before now, @SECONDS since the epoch, or the ID of a backup.
// The default time zone is that of now.
func Time(text string, now time.Time) (Period, error) {
	if len(text) > maxTime {
		return Period{}, fmt.Errorf("invalid time of more than %d bytes; %w", maxTime, errNoTime)
	}
	s := api.OneLine(text)
	if strings.EqualFold(s, "now") {
		return instant(now), nil
	}
	stamp, _, _ := strings.Cut(s, "-")
	if t, err := time.Parse("20060102T150405Z", stamp); err == nil {
		return instant(t), nil
	}
	if seconds, err := strconv.ParseInt(strings.TrimPrefix(s, "@"), 10, 33); err == nil && s[0] == '@' {
		return instant(time.Unix(seconds, 0)), nil
	}
	period, err := onCalendar(s, now)
	if err == nil {
		return period, nil
	}

	age, notAge := Duration(strings.TrimPrefix(strings.TrimSuffix(s, " ago"), "-"))
	couldBeYear := age != 0 && plainNumber.MatchString(s)
	if notAge != nil || age < 0 || couldBeYear {
		return Period{}, fmt.Errorf("invalid time %q; %w", text, err)
	}
	return instant(now.Add(-age)), nil
}

// onCalendar reads a date, a time of day, or both.
func onCalendar(text string, now time.Time) (Period, error) {
	match := timeOfDay.FindStringSubmatch(text)
	if match == nil {
		day, err := dayOf(text, now)
		start := onDay(day, time.Time{}, now.Location())
		end := onDay(day.AddDate(0, 0, 1), time.Time{}, now.Location())
		return Period{Start: start, End: end.Add(-time.Second), IsDay: true}, err
	}
	date := cmp.Or(match[1], "today")
	seconds := match[3]
	half := strings.ToUpper(match[4])
	zoneName := match[5]
	if final := finalYear.FindStringSubmatch(zoneName); final != nil {
		zoneName = final[1]
		date += " " + final[2]
	}

	layout := time.TimeOnly
	if half != "" {
		layout = "3:04:05PM"
	}
	clock, err := time.Parse(layout, match[2]+cmp.Or(seconds, ":00")+half)
	if err != nil {
		return Period{}, errNoTime
	}
	zone, err := zoneOf(zoneName, now)
	if err != nil {
		return Period{}, err
	}
	day, err := dayOf(date, now.In(zone))
	if err != nil {
		return Period{}, err
	}
	period := instant(onDay(day, clock, zone))
	if seconds == "" {
		period.End = period.Start.Add(time.Minute - time.Second)
	}
	return period, nil
}

// onDay returns the time at which a zone's clocks show a date and a time of day.
func onDay(day, clock time.Time, zone *time.Location) time.Time {
	return time.Date(day.Year(), day.Month(), day.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
}

// dayOf returns any time with a date.
func dayOf(text string, now time.Time) (time.Time, error) {
	text = api.OneLine(strings.NewReplacer(",", " ", "Sept ", "Sep ").Replace(text))
	switch {
	case strings.EqualFold(text, "today"):
		return now, nil
	case strings.EqualFold(text, "yesterday"):
		return now.AddDate(0, 0, -1), nil
	case yearAtEnd.MatchString(text):
		return time.Time{}, errDayFirst
	}
	named := weekday.FindString(text)
	for _, layout := range []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "20060102", "2.1.2006", "2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006",
	} {
		day, err := time.Parse(layout, text[len(named):])
		if err != nil {
			continue
		}
		if named != "" && !strings.EqualFold(named[:3], day.Format("Mon")) {
			return time.Time{}, fmt.Errorf("that day is a %s; correct the date", day.Weekday())
		}
		return day, nil
	}
	return time.Time{}, errNoTime
}

// zoneOf reads an offset, an abbreviation or the name of a zone. Go's own parser would take an unknown abbreviation for UTC.
func zoneOf(name string, now time.Time) (*time.Location, error) {
	if name == "" {
		return now.Location(), nil
	}
	if match := utcOffset.FindStringSubmatch(name); match != nil {
		offset, err := time.ParseDuration(match[1] + match[2] + "h" + cmp.Or(match[3], "0") + "m")
		return time.FixedZone(name, int(offset.Seconds())), err
	}
	if seconds, isUsed := timezone.Offset(name, now); isUsed {
		return time.FixedZone(name, seconds), nil
	}
	known := cmp.Or(timezone.Named(name), name)
	zone, err := time.LoadLocation(known)
	if err != nil {
		return nil, fmt.Errorf("the time zone %q is unknown or ambiguous; specify an offset such as +01:00", name)
	}
	if seconds, isUsed := timezone.Offset(name, now.In(zone)); isUsed { // CET is never summer time
		return time.FixedZone(name, seconds), nil
	}
	return zone, nil
}
