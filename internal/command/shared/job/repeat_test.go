package job_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/shared/job"
)

func TestStepIsRepeatedOnlyAfterItsMessage(t *testing.T) {
	const message = "it's [busy]"
	const busy = `printf 'error: %s\n\n' "` + message + `" >&2; exit 1`
	for name, tt := range map[string]struct {
		first, later string
		runs, code   int
	}{
		"success":               {first: "exit 0", runs: 1},
		"success at last":       {first: busy, later: "exit 0", runs: 2},
		"always the message":    {first: busy, later: busy, runs: 3, code: 1},
		"a longer message":      {first: `echo "` + message + `: and more" >&2; exit 4`, runs: 1, code: 4},
		"then a silent failure": {first: busy, later: "exit 5", runs: 2, code: 5},
		"stopped":               {first: "kill -TERM $PPID; " + busy, runs: 1, code: 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.program("work", `echo ran; if mkdir "$0.ran" 2>/dev/null; then `+tt.first+"; fi; "+tt.later)
			step := job.Step{Argv: []string{"work"}, RepeatOn: message}
			require.NoError(t, b.jobs().Start(ctx, job.Job{ID: "1", Steps: []job.Step{step}}))

			assert.Equal(t, tt.code, b.end().Code)
			stdout, _, err := b.jobs().Output("1")
			require.NoError(t, err)
			assert.Equal(t, tt.runs, strings.Count(stdout, "ran"))
		})
	}
}

func TestRevokedStepEndsButIsNotRepeated(t *testing.T) {
	b := newBench(t)
	b.program("work", `echo ran; until [ -e "$1" ]; do sleep 0.01; done; echo busy >&2; exit 1`)
	signal := filepath.Join(t.TempDir(), "go-on")
	step := job.Step{Argv: []string{"work", signal}, RepeatOn: "busy"}
	require.NoError(t, b.jobs().Start(ctx, job.Job{ID: "1", Steps: []job.Step{step}}))
	require.Eventually(t, func() bool {
		stdout, _, _ := b.jobs().Output("1")
		return stdout != ""
	}, time.Minute, time.Millisecond)

	begun, err := b.jobs().Revoke("1")
	require.NoError(t, err)
	assert.True(t, begun)
	require.NoError(t, os.WriteFile(signal, nil, 0o600))

	assert.Equal(t, 1, b.end().Code)
	stdout, _, err := b.jobs().Output("1")
	require.NoError(t, err)
	assert.Equal(t, "ran\n", stdout)
}
