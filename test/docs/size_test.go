package docs_test

import (
	"io/fs"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The manual is to be read in an evening or two. Words are counted as by wc -w.
const (
	maxWords  = 58_000
	maxGuides = 16
)

func TestManualKeepsItsBudget(t *testing.T) {
	manual := installedManual(t)
	var words int
	eachText(t, manual, func(name, text string) {
		if path.Ext(name) == ".md" && name != "release-notes.md" {
			words += len(strings.Fields(text))
		}
	})
	t.Logf("the manual has %d words", words)
	require.NotZero(t, words)
	assert.LessOrEqual(t, words, maxWords, "state each fact once; options belong in --help, and formats and protocols in docs/development")

	guides, err := fs.Glob(manual, "how-to/*.md")
	require.NoError(t, err)
	assert.LessOrEqual(t, len(guides), maxGuides, "add a section to the guide for that task")
}
