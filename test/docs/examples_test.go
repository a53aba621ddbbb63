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

// The reference is generated from the CLI and omits aliases, so this also finds outdated spellings.
func TestExamplesMatchTheCLI(t *testing.T) {
	tree := os.DirFS("../..")
	read := func(name string) string {
		content, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		return string(content)
	}
	sections := strings.Split(read("docs/reference/cli.md"), "\n### virtlvm ")[1:]
	optionsOf := func(line string) []string {
		for _, section := range sections {
			if name, body, _ := strings.Cut(section, "\n"); strings.HasPrefix(line+" ", name+" ") {
				return append(option.FindAllString(body, -1), "--json", "--host", "--socket", "--timeout", "--help")
			}
		}
		return nil
	}
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := fs.Glob(tree, pattern)
		require.NoError(t, err)
		var examples int
		for _, page := range pages {
			text := fencedCode.ReplaceAllStringFunc(read(page), strings.NewReplacer("\n", "\n    ").Replace)
			for _, m := range example.FindAllStringSubmatch(text, -1) {
				examples++
				if known := optionsOf(m[1]); assert.NotNil(t, known, "%s: unknown subcommand in %q", page, m[1]) {
					own, _, _ := strings.Cut(m[1], " -- ") // the rest belongs to another program
					assert.Subset(t, known, option.FindAllString(own, -1), "%s: unknown option in %q", page, m[1])
				}
			}
		}
		assert.NotZero(t, examples, pattern)
	}
}
