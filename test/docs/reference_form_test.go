package docs_test

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// looseReference matches a heading, a guide or a page that a text names in any way. Commands, which are quoted too, are in lower case.
var looseReference = regexp.MustCompile(`\b(?:[Ss]ee|[Rr]ead|section|chapter) \\?["'“][A-Z][a-z]* [^\n]*` +
	`|\b(?:[Ii]n|[Ss]ee|[Rr]ead) the (?:guide|how-to|manual's)\b[^\n]*` +
	`|["'”] (?:in|of) the (?:manual|documentation)\b` +
	`|\b(?:[Ss]ee|in) (?:how-to|reference|explanation)/[\w-]+\.md`)

// uncheckedReferences returns the references in a source file that do not have the form which brokenReferences follows.
func uncheckedReferences(source string) []string {
	return looseReference.FindAllString(manualPath.ReplaceAllString(joinLiterals(source), ""), -1)
}

func TestReferencesHaveTheCheckedForm(t *testing.T) {
	eachText(t, os.DirFS("../.."), func(name, text string) {
		isSource := slices.Contains([]string{".go", ".ts", ".tsx"}, path.Ext(name))
		isTest := strings.HasSuffix(name, "_test.go") || slices.Contains(strings.Split(name, "/"), "test")
		if !isSource || isTest {
			return
		}
		for _, reference := range uncheckedReferences(text) {
			t.Errorf("%s: write %q as 'HEADING' in /usr/share/doc/virtlvm/PAGE", name, reference)
		}
	})
}

func TestUncheckedReferencesAreFound(t *testing.T) {
	for source, isLoose := range map[string]bool{
		`"see \"If the source has changed\" in the guide Leave VMware"`: true,
		`"see 'Lost storage'"`:         true,
		`"see the guide on backups"`:   true,
		`"'Restarts' in the manual"`:   true,
		`"see how-to/set-up-hosts.md"`: true,
		`"see 'virtlvm status'"`:       false,
		`"see 'Lost storage' "+` + "\n\t" + `"in /usr/share/doc/virtlvm/how-to/b.md"`: false,
	} {
		assert.Equal(t, isLoose, len(uncheckedReferences(source)) > 0, source)
	}
}
