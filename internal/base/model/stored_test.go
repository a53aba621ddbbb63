package model

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// testdata/stored.txt has what each release has stored, and what hosts with those releases rely on. Append a new item to it,
// and never change or remove a released line.
func TestReleasedStateIsKept(t *testing.T) {
	var declared []string
	for _, tag := range Tags() {
		declared = append(declared, fmt.Sprintf("%s: %s: tag %s%s, inherited %t\n", tag.Since, tag.On, tag.Name, tag.Value, tag.Inherited))
	}
	for _, d := range Documents() {
		declared = append(declared, fmt.Sprintf("%s: %s: %s, version %d\n", d.Since, d.In, d.Name, d.Version))
	}
	recorded, err := os.ReadFile("testdata/stored.txt")
	require.NoError(t, err)
	assert.ElementsMatch(t, slices.Collect(strings.Lines(string(recorded))), declared)
}

// referenceRows returns the rows of each table of the reference, by the comment that precedes it.
func referenceRows() map[string][]string {
	const none = "None"
	rows := map[string][]string{}
	for _, tag := range Tags() {
		meaning := tag.Meaning
		if tag.Inherited {
			meaning += " A replacement of the volume inherits it."
		}
		table := "tags: " + string(tag.On)
		rows[table] = append(rows[table], fmt.Sprintf("| `%s%s` | %s | %s | %s |\n",
			tag.Name, tag.Value, meaning, cmp.Or(tag.AtStart, none), tag.Since))
	}
	for _, d := range Documents() {
		format := cmp.Or(d.Format, fmt.Sprint("JSON, version ", d.Version))
		table := string(d.In)
		rows[table] = append(rows[table], fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n",
			d.Name, d.Meaning, format, cmp.Or(d.AtStart, none), d.Since))
	}
	return rows
}

// The tables of the reference are generated from the catalogue.
func TestReference(t *testing.T) {
	const path = "../../../docs/development/formats.md"
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	want := string(have)
	for name, rows := range referenceRows() {
		// The comment, an empty line, and the head of the table stay.
		table := regexp.MustCompile(`(<!-- ` + regexp.QuoteMeta(name) + ` -->\n\n.*\n.*\n)(?:\|.*\n)*`)
		require.Regexp(t, table, want)
		want = table.ReplaceAllString(want, "${1}"+strings.Join(rows, ""))
	}
	if os.Getenv("UPDATE") != "" {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	assert.Equal(t, want, string(have), "run make docs")
}

// A tag with a value, a constant for a tag, or a name in the state or runtime directory would bypass the catalogue.
func TestNothingIsStoredOutsideTheCatalogue(t *testing.T) {
	declaration := regexp.MustCompile(`"virtlvm[.-][a-z-]+="|\b[tT]ag[A-Z]\w* += "virtlvm|` +
		`Join\([\w.()]*([sS]tateDir|[rR]unDir|Dirs\.State), "`)
	files := 0
	require.NoError(t, filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isSource || filepath.Base(path) == "stored_tags.go" {
			return err
		}
		files++
		source, err := os.ReadFile(path)
		assert.Empty(t, declaration.FindString(string(source)), path)
		return err
	}))
	require.NotZero(t, files)
}

func TestIsInherited(t *testing.T) {
	for _, tag := range Tags() {
		assert.Equal(t, tag.Inherited, IsInherited(tag.Name+tag.Value), tag.Name)
	}
	assert.True(t, IsInherited("backup=weekly"), "an administrator's")
	assert.False(t, IsInherited("virtlvm.medium-of-a-later-release"))
}
