package api

import (
	"fmt"
	"time"
)

// Day is the unit of ages.
const Day = 24 * time.Hour

// maxAge keeps every sum of an age and a time in range.
const maxAge = 100 * 365 * Day

// AgeOf converts an argument in seconds, after which something is deleted. what names it in the error.
func AgeOf(what string, seconds int64) (time.Duration, error) {
	if seconds < 1 || seconds > int64(maxAge/time.Second) {
		return 0, Errorf(KindBadRequest, "invalid %s: %d seconds; specify between 1 second and 100 years", what, seconds)
	}
	return time.Duration(seconds) * time.Second, nil
}

// FormatPeriod writes an age as the options take it, such as "14d", "36h" or "90min".
func FormatPeriod(age time.Duration) string {
	switch {
	case age%Day == 0:
		return fmt.Sprintf("%dd", age/Day)
	case age%time.Hour == 0:
		return fmt.Sprintf("%dh", age/time.Hour)
	case age%time.Minute == 0:
		return fmt.Sprintf("%dmin", age/time.Minute)
	}
	return fmt.Sprintf("%ds", age/time.Second)
}
