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
}

func TestRunOfNewerReleaseIsKept(t *testing.T) {
	runs := RunsIn(t.TempDir())
	const content = `{"version":2,"time":7}`
	written := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	require.NoError(t, os.MkdirAll(runs.Dir, 0o700))
	require.NoError(t, os.WriteFile(runs.path("newer"), []byte(content), 0o600))
	require.NoError(t, os.Chtimes(runs.path("newer"), written, written))
	assert.Equal(t, written, runs.Last("newer"))

	before := time.Now()
	require.ErrorContains(t, runs.Mark("newer"), "newer release")
	assert.WithinRange(t, runs.Last("newer"), before, time.Now())
	kept, err := os.ReadFile(runs.path("newer"))
	require.NoError(t, err)
	assert.Equal(t, content, string(kept))
}

func TestDamagedRunHasAnUpperBound(t *testing.T) {
	runs := RunsIn(t.TempDir())
	written := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	require.NoError(t, runs.Mark("damaged"))
	require.NoError(t, os.Truncate(runs.path("damaged"), 5))
	require.NoError(t, os.Chtimes(runs.path("damaged"), written, written))
	require.NoError(t, runs.RecordEnd("damaged"))
	assert.Equal(t, written, runs.Last("damaged"))
	assert.Contains(t, runs.Read("damaged").Unreadable, "it is damaged")

	require.NoError(t, runs.Mark("damaged"))
	assert.Empty(t, runs.Read("damaged").Unreadable)
}

func TestRunInUnreadableDirectoryMayBeRecent(t *testing.T) {
	runs := RunsIn(t.TempDir())
	require.NoError(t, os.WriteFile(runs.Dir, nil, 0o600))
	before := time.Now()
	run := runs.Read("any")
	assert.WithinRange(t, run.Time, before, time.Now())
	assert.NotEmpty(t, run.Unreadable)
}
