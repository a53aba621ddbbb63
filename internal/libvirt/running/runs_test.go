package running

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRuns(t *testing.T) {
	runs := RunsIn(t.TempDir())
	assert.Zero(t, runs.Last("recent"))
	before := time.Now()
	require.NoError(t, runs.Mark("recent"))
	assert.WithinRange(t, runs.Last("recent"), before, time.Now())

	for _, uuid := range []string{"defined", "removed"} {
		require.NoError(t, os.WriteFile(runs.path(uuid), []byte(`{"version":1,"time":"2020-01-02T03:04:05Z"}`), 0o600))
	}
	require.NoError(t, runs.Prune(func(uuid string) bool { return uuid == "defined" }))
	assert.Equal(t, 2020, runs.Last("defined").Year())
	assert.NotZero(t, runs.Last("recent"))
	assert.NoFileExists(t, runs.path("removed"))

	require.NoError(t, os.WriteFile(runs.path("newer"), []byte(`{"version":2,"time":"2020-01-02T03:04:05Z"}`), 0o600))
	assert.Zero(t, runs.Last("newer"))
}
