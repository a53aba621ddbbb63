package retention

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestApply(t *testing.T) {
	var times []time.Time
	for stamp := range strings.FieldsSeq("2025-11-03T10 2025-11-30T10 2025-12-28T10 2025-12-29T10 2026-01-01T01 2026-01-01T10 2026-01-09T10") {
		at, _ := time.Parse("2006-01-02T15", stamp)
		times = append(times, at)
	}
	for keep, want := range map[api.Retention]string{
		{Last: 2}:                    "-----xx",
		{Daily: 3}:                   "---x-xx",
		{Weekly: 3}:                  "--x--xx",
		{Monthly: 3}:                 "-x-x--x",
		{Monthly: api.KeepUnlimited}: "xx-x--x",
		{Yearly: 3}:                  "x--x--x",
		{Last: 3, Yearly: 2}:         "---xxxx",
	} {
		reasons, _ := Apply(keep, times)
		var got strings.Builder
		for _, r := range reasons {
			got.WriteByte("-x"[min(len(r), 1)])
		}
		assert.Equal(t, want, got.String(), "%+v", keep)
	}
	reasons, satisfied := Apply(api.Retention{Weekly: 2, Yearly: 9}, times)
	assert.Equal(t, [][]string{{"oldest yearly"}, nil, nil, {"yearly 2025"}, nil, {"weekly 2026-W01"}, {"weekly 2026-W02", "yearly 2026"}}, reasons)
	assert.False(t, satisfied)
}

func TestAJumpOfTheClockDisplacesNoBackup(t *testing.T) {
	day := func(date string) time.Time {
		at, err := time.Parse(time.DateOnly, date)
		assert.NoError(t, err)
		return at
	}
	jumps := []Jump{{From: day("2026-01-10"), To: day("2029-01-10")}}
	for last, want := range map[string]string{
		"2029-01-11": "xxxx",
		"2029-02-11": "-xxx", // a month has really begun
	} {
		times := []time.Time{day("2025-11-30"), day("2025-12-31"), day("2026-01-09"), day(last)}
		reasons, _ := ApplyAcross(api.Retention{Monthly: 3}, times, jumps)
		var got strings.Builder
		for _, r := range reasons {
			got.WriteByte("-x"[min(len(r), 1)])
		}
		assert.Equal(t, want, got.String(), last)

		reasons, _ = ApplyAcross(api.Retention{Monthly: 3}, times, nil)
		assert.Empty(t, reasons[0], "the jump is confirmed")
	}
}
