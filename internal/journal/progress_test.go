package journal

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestPartsOfAResultAreStored(t *testing.T) {
	s, _ := open(t)
	undo := []api.Remedy{api.Advise("virtlvm backup restore %s --undo", "web")}
	const outcome = "restored web; to undo that, run 'virtlvm backup restore web --undo'"
	lines := []string{"restored web", "to undo that, run 'virtlvm backup restore web --undo'"}
	for i, tt := range []struct {
		stored, want []string
		remedies     []api.Remedy
	}{{lines, lines, undo}, {nil, []string{outcome}, nil}} {
		made := add(t, s, entry(int64(i+1), model.SideLocal, model.StateProcessing))
		_, err := s.Change(ctx, made.ID, func(e *Entry) error {
			e.Outcome = outcome
			e.Lines = tt.stored
			e.Remedies = tt.remedies
			return e.Become(model.StateCompleted, "ended")
		})
		require.NoError(t, err)
		_, err = s.Change(ctx, made.ID, func(e *Entry) error { e.Acknowledged = !e.Acknowledged; return nil })
		require.NoError(t, err)

		c, err := s.Command(ctx, made.ID)
		require.NoError(t, err)
		assert.Equal(t, outcome, c.Outcome)
		assert.Equal(t, tt.want, c.Summary)
		assert.Equal(t, tt.remedies, c.Remedies)
		assert.Nil(t, c.Progress)
	}
}
