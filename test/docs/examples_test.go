package docs_test

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	// example matches a command line in inline or indented code.
	example = regexp.MustCompile("(?m)(?:`|^ {4,})virtlvm (?:--host \\S+ )?([a-z][^`#|&\n]*)")
	option  = regexp.MustCompile(`--[a-z-]+`)
)

// cliReference has a section for each command, which begins with the command's name.
type cliReference []string

func readCLIReference(t *testing.T) cliReference {
	content, err := os.ReadFile("../../docs/reference/cli.md")
	require.NoError(t, err)
	return strings.Split(string(content), "\n### virtlvm ")[1:]
}

// find returns the command with which a line begins, or "" if there is none.
func (r cliReference) find(line string) (name, section string) {
	for _, section := range r {
		if name, _, _ := strings.Cut(section, "\n"); strings.HasPrefix(line+" ", name+" ") {
			return name, section
		}
	}
	return "", ""
}

func optionsIn(section string) []string {
	return append(option.FindAllString(section, -1), "--json", "--host", "--socket", "--timeout", "--help")
}

// ownOptions omits the options after "--", which belong to another program.
func ownOptions(line string) []string {
	own, _, _ := strings.Cut(line, " -- ")
	return option.FindAllString(own, -1)
}

// The reference is generated from the CLI and omits aliases, so this also finds outdated spellings.
func TestExamplesMatchTheCLI(t *testing.T) {
	tree := os.DirFS("../..")
	read := func(name string) string {
		content, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		return string(content)
	}
	reference := readCLIReference(t)
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := fs.Glob(tree, pattern)
		require.NoError(t, err)
		var examples int
		for _, page := range pages {
			text := fencedCode.ReplaceAllStringFunc(read(page), strings.NewReplacer("\n", "\n    ").Replace)
			for _, m := range example.FindAllStringSubmatch(text, -1) {
				examples++
				if name, section := reference.find(m[1]); assert.NotEmpty(t, name, "%s: unknown subcommand in %q", page, m[1]) {
					assert.Subset(t, optionsIn(section), ownOptions(m[1]), "%s: unknown option in %q", page, m[1])
				}
			}
		}
		assert.NotZero(t, examples, pattern)
	}
}
