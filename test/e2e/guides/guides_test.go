package guides

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	repository = os.DirFS("../../..")
	codeBlock  = regexp.MustCompile("(?m)^( {4}| *```)")
	testFunc   = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	quotedName = regexp.MustCompile(`"(\w+)", `)
)

func TestEveryPageIsListed(t *testing.T) {
	pages, err := fs.Glob(repository, "docs/how-to/*.md")
	require.NoError(t, err)
	var listed []string
	for _, g := range All() {
		listed = append(listed, "docs/how-to/"+g.Page+".md")
	}
	assert.ElementsMatch(t, pages, listed)
}

func TestEverySectionWithCodeIsTestedOrSaysWhyNot(t *testing.T) {
	for _, g := range All() {
		page, err := g.Read(repository)
		require.NoError(t, err)
		listed := slices.Concat(keys(g.Elsewhere), keys(g.Untested))
		for _, p := range g.Parts {
			listed = append(listed, p.Sections...)
		}
		var withCode []string
		for _, section := range page {
			if codeBlock.MatchString(section.Text) {
				withCode = append(withCode, section.Heading)
			}
		}
		assert.ElementsMatch(t, withCode, listed, g.Page)
	}
}

func TestEveryScriptHasItsExample(t *testing.T) {
	for _, g := range All() {
		page, err := g.Read(repository)
		require.NoError(t, err)
		for _, p := range g.Parts {
			examples := p.Examples(page)
			assert.NotEmpty(t, examples, p.Name)
			for _, key := range slices.Concat(keys(p.Before), keys(p.Untyped)) {
				isUsed := slices.ContainsFunc(examples, func(x Example) bool { return strings.Contains(x.label(), key) })
				assert.True(t, isUsed, "no example of %s contains %q", p.Name, key)
			}
		}
	}
}

func TestNamedTestsExist(t *testing.T) {
	existing := testNames(t)
	for _, g := range All() {
		lists := slices.Collect(maps.Values(g.Elsewhere))
		for _, p := range g.Parts {
			lists = slices.AppendSeq(lists, maps.Values(p.Untyped))
		}
		for name := range strings.FieldsSeq(strings.Join(lists, " ")) {
			assert.True(t, existing[name], "%s names %s, which does not exist", g.Page, name)
		}
	}
}

func TestExamplesAreRead(t *testing.T) {
	const text = "# Title\n    virtlvm list\n## Typed\n    virtlvm a \\\n  b    # why\n```console\n# virsh c\nvirtlvm: no\n```\n"
	page, err := Guide{Page: "monitor"}.Read(fstest.MapFS{"docs/how-to/monitor.md": {Data: []byte(text)}})
	require.NoError(t, err)
	want := []Example{{Command: "virtlvm a   b"}, {Command: "virsh c", Fails: true}}
	assert.Equal(t, want, Part{Sections: []string{"Typed"}}.Examples(page))
}

func keys(table map[string]string) []string { return slices.Collect(maps.Keys(table)) }

// testNames returns each test function, also joined with each name in its file that can be a scenario's.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	files, err := fs.Glob(repository, "test/*/*/*_test.go")
	require.NoError(t, err)
	names := map[string]bool{}
	for _, file := range files {
		source, err := fs.ReadFile(repository, file)
		require.NoError(t, err)
		scenarios := quotedName.FindAllStringSubmatch(string(source), -1)
		for _, test := range testFunc.FindAllStringSubmatch(string(source), -1) {
			names[test[1]] = true
			for _, scenario := range scenarios {
				names[path.Join(test[1], scenario[1])] = true
			}
		}
	}
	return names
}
