package parse

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestAge(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 7 * api.Day, "2 weeks": 14 * api.Day, "1d12h": 36 * time.Hour, "90min": 90 * time.Minute, "61s": 61 * time.Second,
	} {
		got, err := Age(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)

		again, err := Age(api.FormatPeriod(got))
		require.NoError(t, err, text)
		assert.Equal(t, want, again, text)
	}
	for _, text := range []string{"", "7", "0", "0d", "-7d", "-1h", "6m", "6 m", "6M", "1m2d", "1y", "5ms", "7dd", "01:30:00", "999999w"} {
		_, err := Age(text)
		assert.ErrorContains(t, err, "invalid age", text)
	}
}
