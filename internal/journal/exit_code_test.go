package journal

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
)

func TestOnlyASuccessfulCommandHasExitCodeZero(t *testing.T) {
	s, _ := open(t)
	exitCode := func(id int64) int {
		c, err := s.Command(ctx, id)
		require.NoError(t, err)
		return c.ExitCode
	}
	for i, tt := range []struct {
		state   model.CommandState
		failure string
		want    int
	}{{model.StateCompleted, "", 0}, {model.StateFailed, "it has failed", -1}} {
		made := add(t, s, entry(int64(i+1), model.SideLocal, model.StateProcessing))
		assert.Equal(t, -1, exitCode(made.ID))
		_, err := s.Change(ctx, made.ID, func(e *Entry) error {
			e.Error = tt.failure
			return e.Become(tt.state, "ended")
		})
		require.NoError(t, err)
		assert.Equal(t, tt.want, exitCode(made.ID), tt.state)
	}

	step, err := s.Begin(ctx, Intent{Kind: "activate", Argv: []string{"x"}}, HoldChange{})
	require.NoError(t, err)
	require.NoError(t, s.Finish(ctx, step, Result{State: model.StateCompleted, ExitCode: -1}, HoldChange{}))
	assert.Equal(t, -1, exitCode(step), "a step without a program")
}
