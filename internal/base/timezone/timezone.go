// Package timezone interprets the names and abbreviations of time zones.
package timezone

import (
	"strings"
	"time"
)

// Valid reports whether a name is that of a time zone which is the same on every host.
func Valid(name string) bool {
	_, err := time.LoadLocation(name)
	return err == nil && name != "" && name != "Local" && name != "localtime"
}

// Named returns the zone that people mean by an abbreviation, or "". CST, IST and others have several meanings.
func Named(abbreviation string) string {
	switch strings.ToUpper(abbreviation) {
	case "UTC", "Z":
		return "UTC"
	case "GMT":
		return "GMT"
	case "WET", "WEST":
		return "Europe/Lisbon"
	case "BST":
		return "Europe/London"
	case "CET", "CEST":
		return "Europe/Brussels"
	case "EET", "EEST":
		return "Europe/Athens"
	case "MSK":
		return "Europe/Moscow"
	case "EST", "EDT":
		return "America/New_York"
	case "PST", "PDT":
		return "America/Los_Angeles"
	case "JST":
		return "Asia/Tokyo"
	}
	return ""
}

// Offset returns the seconds east of UTC for an abbreviation that the zone of now uses, in winter or in summer.
func Offset(abbreviation string, now time.Time) (seconds int, isUsed bool) {
	for _, month := range []time.Month{time.January, time.July} {
		name, seconds := time.Date(now.Year(), month, 1, 0, 0, 0, 0, now.Location()).Zone()
		if strings.EqualFold(name, abbreviation) {
			return seconds, true
		}
	}
	return 0, false
}

// Resolve returns the zone for a name or an abbreviation. It prefers the present zone, if that uses the abbreviation.
// An unknown name is returned as it is.
func Resolve(name, present string, now time.Time) string {
	if zone, err := time.LoadLocation(present); err == nil {
		if _, isUsed := Offset(name, now.In(zone)); isUsed {
			return present
		}
	}
	if named := Named(name); named != "" {
		return named
	}
	return name
}
