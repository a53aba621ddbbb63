package parse

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func fridayNoon(t *testing.T) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	return time.Date(2026, 1, 9, 12, 0, 0, 0, zone)
}

func TestTime(t *testing.T) {
	now := fridayNoon(t)
	check(t, func(s string) (time.Duration, error) {
		period, err := Time(s, now)
		return now.Sub(period.Start), err
	}, map[string]time.Duration{
		"2h|-2h|2 hours ago|10:00|10:00:00|2026-01-09 10:00|2026-01-09T10:00|2026-01-09 10:00:00.000":         2 * time.Hour,
		"2026-01-09T09:00:00Z|2026-01-09 09:00:00 +0000|2026-01-09 09:00:00.000+0000|2026-01-09 09:00:00 UTC": 2 * time.Hour,
		"2026-01-09T10:00:00+01|2026-01-09 10:00:00 +01:00|2026-01-09 10:00:00 +0100 CET|14:30 +0530":         2 * time.Hour,
		"2026-01-09 10:00:00 CET|Fri 2026-01-09 11:00:00 CEST|2026-01-09 04:00 EST|18:00 Asia/Tokyo":          2 * time.Hour,
		"Fri Jan  9 09:00:00 UTC 2026|Fri Jan  9 10:00:00 AM CET 2026|Fri, 09 Jan 2026 09:00:00 GMT":          2 * time.Hour,
		"Jan 9, 2026, 10:00:00\u202fAM|9 Jan 2026, 10:00:00|09.01.2026, 10:00:00|Today at 10:00":              2 * time.Hour,
		"20260109T090000Z|20260109T090000Z-5f1c9a|@1767949200|Fri Jan 9 10:00:00 2026":                        2 * time.Hour,
		"today|2026-01-09|2026/1/9|20260109|9.1.2026|9 January 2026|12:00 am":                                 12 * time.Hour,
		"yesterday 6:00 pm": 18 * time.Hour,
		"Yesterday":         36 * time.Hour,
		"0|Now":             0,
	}, "|soon|2026|2026-13-01|2026-02-30|@|10:00 IST|10:00 XYZ|10:00 2026|13:00 pm|24:00|01/09/2026|Mon 2026-01-09|"+strings.Repeat("1h", 51))
}

func TestPeriodEndsWithItsLastSecond(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"today": 24 * time.Hour, "2026-03-29": 23 * time.Hour, "10:00": time.Minute, "2h": time.Second,
	} {
		period, err := Time(text, fridayNoon(t))
		require.NoError(t, err)
		assert.Equal(t, want, period.End.Sub(period.Start)+time.Second, text)
		assert.Equal(t, want > time.Hour, period.IsDay, text)
	}
}

func TestUnclearTimesNameTheirCause(t *testing.T) {
	for text, want := range map[string]string{"01/09/2026 10:00": "day and month", "10:00 CST": `zone "CST"`, "Mon 2026-01-09": "a Friday"} {
		_, err := Time(text, fridayNoon(t))
		assert.ErrorContains(t, err, want)
	}
}
