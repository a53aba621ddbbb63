package command

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestASubCommandKeepsItsLinesAndRemedies(t *testing.T) {
	undo := api.Advise("virtlvm backup restore %s --undo", "a b")
	lines := []api.Text{api.Textf("restored"), api.Textf("to undo the restore, run %s", undo)}

	child := Child{Status: ChildDone}
	child.Summary = []string{lines[0].Message, lines[1].Message}
	child.Remedies = []api.Remedy{undo}
	assert.Equal(t, lines, child.Lines())
	assert.Equal(t, api.Textf("%s; %s", lines[0], lines[1]), child.Text())
	assert.Equal(t, []api.Remedy{undo}, api.RemediesOf(ErrorOf(child.Text())))
}

func TestASubCommandWithoutASummaryHasOneLine(t *testing.T) {
	child := Child{Status: ChildFailed}
	child.Error = "no space; run 'virtlvm volume prune'"
	assert.Equal(t, []api.Text{{Message: child.Error}}, child.Lines())
}

func TestAStoredNoteHasOnlyTheRemediesThatItShows(t *testing.T) {
	compact := api.Advise("virtlvm volume compact vg/a")
	stored := Continuation(api.Text{}, api.Textf("run %s", compact))
	assert.Equal(t, "; run 'virtlvm volume compact vg/a'", stored)
	assert.Equal(t, api.Textf("run %s", compact), NoteOf(stored, api.Advise("virsh edit"), compact))
	assert.Zero(t, NoteOf(""))
}
