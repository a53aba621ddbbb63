// Package model_test verifies the Promela model of a live migration with spin.
package model_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// verify searches all states of the model with a macro defined, and returns spin's report.
func verify(t *testing.T, macro string) string {
	t.Helper()
	model, err := filepath.Abs("handoff.pml")
	require.NoError(t, err)
	require.FileExists(t, model) // also ties the test cache to it
	dir := t.TempDir()
	var out []byte
	for _, argv := range [][]string{{"spin", "-D" + macro, "-a", model}, {"gcc", "-DSAFETY", "-o", "pan", "pan.c"}, {"./pan", "-w20"}} {
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Dir = dir
		out, err = cmd.CombinedOutput()
		require.NoError(t, err, "%v: %s", argv, out)
	}
	return string(out)
}

func TestHandoffIsSafeInAllStates(t *testing.T) {
	t.Parallel()
	report := verify(t, "COMPLETE")
	t.Log(report)
	assert.Contains(t, report, "errors: 0")
	assert.Contains(t, report, "(0 of ", "every statement must be reachable")
	assert.NotContains(t, report, "Search not completed")
	assert.NotContains(t, report, "search depth too small")
}

func TestEachRuleIsNeeded(t *testing.T) {
	t.Parallel()
	const twoWriters = `assertion violated +(!\(dstRan\)|\( !\(srcRanSince\))`
	const needlessOutage = `assertion violated .*srcHost`
	for macro, violation := range map[string]string{
		"NO_GATE":     twoWriters,
		"NO_MARK":     twoWriters,
		"NO_PROMISE":  twoWriters,
		"MARK_FIRST":  twoWriters,
		"NO_RESUME":   needlessOutage,
		"NO_EVIDENCE": twoWriters,
		"NO_PROOF":    twoWriters,
		"NO_END":      twoWriters,
		"NO_RETRACT":  needlessOutage,
	} {
		t.Run(macro, func(t *testing.T) {
			t.Parallel()
			assert.Regexp(t, violation, verify(t, macro))
		})
	}
}
