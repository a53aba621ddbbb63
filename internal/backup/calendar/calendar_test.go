package calendar

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

func TestOneRunADayAcrossDaylightSavingTime(t *testing.T) {
	t.Setenv("TZ", "Asia/Tokyo")
	c := Calendar{Runner: new(hostfile.FS).Runner()}
	for _, tt := range [][3]string{
		{"Europe/Berlin", "02:30", "2026-03-28"},
		{"Europe/Berlin", "02:30", "2026-10-24"},
		{"America/New_York", "02:30", "2026-03-07"},
		{"America/New_York", "01:30", "2026-10-31"},
	} {
		zone, err := time.LoadLocation(tt[0])
		require.NoError(t, err)
		for _, delay := range []time.Duration{0, 40 * time.Minute} {
			start, _ := time.ParseInLocation(time.DateOnly, tt[2], zone)
			for day, at := 0, start; day < 3; day++ {
				at, err = c.Next(t.Context(), tt[1], tt[0], at.Add(delay))
				require.NoError(t, err)
				assert.Equal(t, start.AddDate(0, 0, day).Day(), at.In(zone).Day(), tt)
			}
		}
	}
}

func TestUnusualEvents(t *testing.T) {
	c, now := Calendar{Runner: new(hostfile.FS).Runner()}, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for event, want := range map[string]time.Time{api.Never: {}, "2020-01-01": {}, "weekly": now.AddDate(0, 0, 4), "*:*:0.5": now.Add(time.Minute)} {
		got, err := c.Next(t.Context(), event, "UTC", now)
		require.NoError(t, err)
		assert.Equal(t, want, got, event)
	}
	for _, event := range []string{"0 2 * * *", "--help", "25:00", "nightly"} {
		_, err := c.Next(t.Context(), event, "UTC", now)
		require.ErrorContains(t, err, "invalid schedule", event)
	}
	_, err := c.Next(t.Context(), "0 2 * * Mon", "UTC", now)
	require.ErrorContains(t, err, "format of cron")
}

func TestSplit(t *testing.T) {
	for schedule, want := range map[string]string{
		" Mon  02:00 Europe/Berlin": "Mon 02:00|Europe/Berlin",
		"02:00 CEST":                "02:00|CEST",
		"02:00 -03":                 "02:00|-03",
		"Never":                     "never|",
		"DAILY":                     "DAILY|",
		"@daily":                    "daily|",
		"Daily at 2am cet":          "02:00|cet",
		"Sat 11:30 PM":              "Sat 23:30|",
		"12am":                      "00:00|",
		"13pm":                      "13pm|",
	} {
		event, zone := Split(schedule)
		assert.Equal(t, want, event+"|"+zone)
	}
}
