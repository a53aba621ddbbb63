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
