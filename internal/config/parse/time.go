package parse

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"

	"virtlvm/internal/api"
)

var (
	durationTerm = regexp.MustCompile(`^(\d+(?:[.,]\d+)?) ?([A-Za-z]+),? ?`)
	clockPattern = regexp.MustCompile(`^(\d+):([0-5]\d):([0-5]\d)$`)
	plainNumber  = regexp.MustCompile(`^\d+([.,]\d+)?$`)
)

// Duration reads a duration such as 90s, 1h30m, 7d, "2 min" or 01:30:00. The default unit is seconds.
func Duration(text string) (time.Duration, error) {
	rest := clockPattern.ReplaceAllString(strings.TrimPrefix(api.OneLine(text), "<"), "${1}h${2}m${3}s")
	if plainNumber.MatchString(rest) {
		rest += "s"
	}
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	total := new(big.Rat)
	for {
		m := durationTerm.FindStringSubmatch(rest)
		if m == nil || durationUnit(m[2]) == 0 {
			return 0, fmt.Errorf("invalid duration %q; specify a number and a unit, such as 90s, 5min, 1h30m or 7d", text)
		}
		value, err := decimal(m[1])
		if err != nil {
			return 0, fmt.Errorf("invalid duration %q: %w", text, err)
		}
		total.Add(total, value.Mul(value, big.NewRat(int64(durationUnit(m[2])), 1)))
		if total.Cmp(big.NewRat(math.MaxInt64, 1)) > 0 {
			return 0, fmt.Errorf("invalid duration %q: it is too long", text)
		}
		if rest = rest[len(m[0]):]; rest == "" {
			return time.Duration(floor(total)), nil
		}
	}
}

// durationUnit returns 0 for an unknown unit.
func durationUnit(name string) time.Duration {
	if name == "M" { // months in systemd.time(7)
		return 0
	}
	switch strings.ToLower(name) {
	case "ms", "msec", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}
