package api

import (
	"strconv"
	"strings"
	"time"
)

// Period is a day, or all time up to an instant. Start is then zero. End is its last second.
type Period struct{ Start, End time.Time }

// ParsePeriod reads a date, a date with a time and an optional zone, @SECONDS since the epoch, or the ID of a backup.
func ParsePeriod(text string) (_ Period, valid bool) {
	text = strings.TrimSpace(text)
	if t, err := time.ParseInLocation(time.DateOnly, text, time.Local); err == nil {
		return Period{Start: t, End: t.AddDate(0, 0, 1).Add(-time.Second)}, true
	}
	if t, err := time.Parse("20060102T150405Z", strings.Split(text, "-")[0]); err == nil {
		return Period{End: t}, true
	}
	if seconds, err := strconv.ParseInt(strings.TrimPrefix(text, "@"), 10, 33); err == nil && text[0] == '@' {
		return Period{End: time.Unix(seconds, 0)}, true
	}
	text = strings.Replace(strings.Replace(text, " UTC", "Z", 1), "T", " ", 1)
	for _, zone := range []string{"", "Z07:00", " -0700"} {
		if t, err := time.ParseInLocation(time.DateTime+zone, text, time.Local); err == nil {
			return Period{End: t}, true
		}
		if t, err := time.ParseInLocation("2006-01-02 15:04"+zone, text, time.Local); err == nil {
			return Period{End: t.Add(time.Minute - time.Second)}, true
		}
	}
	return Period{}, false
}
