package kind

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func TestNotesAreStatementsOfAFinalOutcome(t *testing.T) {
	remains := api.Textf("vg/a remains; remove it with %s", api.Advise("virtlvm volume delete vg/a"))
	failed := WithNotes(Failed("no space"), api.Text{}, remains)
	assert.Equal(t, command.NotDone, OutcomeOf(failed))
	assert.Equal(t, "no space; "+remains.Message, failed.Error())
	assert.Equal(t, []api.Text{{Message: "no space"}, remains}, StatementsOf(failed))

	assert.Equal(t, failed, FailedWith(api.Textf("no\nspace"), remains))
	assert.Equal(t, command.Done, OutcomeOf(DoneWith(remains)))
	assert.Equal(t, []api.Text{remains}, StatementsOf(DoneWith(remains)))
}

func TestNotesDoNotEndAnOpenAttempt(t *testing.T) {
	for _, open := range []error{errors.New("timeout"), Undecided("no answer"), Waiting("copying")} {
		assert.Equal(t, open, WithNotes(open, api.Textf("a note")))
	}
}
