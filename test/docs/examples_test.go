package docs_test

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli"
)

var (
	// example matches a command line in inline or indented code.
	example = regexp.MustCompile("(?m)(?:`|^ {4,})virtlvm (?:--host \\S+ )?([a-z][^`#|&\n]*)")
	option  = regexp.MustCompile(`--[a-z-]+`)
)

// cliReference has the commands and options that the help shows, which omits aliases.
type cliReference cli.Manual

func readCLIReference() cliReference { return cliReference(cli.Describe()) }

// find returns the command with which a line begins. Its name is empty if there is none.
func (r cliReference) find(line string) cli.Manual {
	for _, command := range r.Commands {
		if strings.HasPrefix(line+" ", command.Name+" ") {
			return command
		}
	}
	return cli.Manual{}
}

// optionsOf includes the options that all commands have.
func (r cliReference) optionsOf(command cli.Manual) []string {
	names := []string{"--help"}
	for _, o := range slices.Concat(r.Options, command.Options) {
		names = append(names, o.Names...)
	}
	return names
}

// ownOptions omits the options after "--", which belong to another program.
func ownOptions(line string) []string {
	own, _, _ := strings.Cut(line, " -- ")
	return option.FindAllString(own, -1)
}

// This also finds outdated spellings.
func TestExamplesMatchTheCLI(t *testing.T) {
	tree := os.DirFS("../..")
	read := func(name string) string {
		content, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		return string(content)
	}
	reference := readCLIReference()
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md", "docs/development/*/*.md"} {
		pages, err := fs.Glob(tree, pattern)
		require.NoError(t, err)
		var examples int
		for _, page := range pages {
			text := fencedCode.ReplaceAllStringFunc(read(page), strings.NewReplacer("\n", "\n    ").Replace)
			for _, m := range example.FindAllStringSubmatch(text, -1) {
				examples++
				if command := reference.find(m[1]); assert.NotEmpty(t, command.Name, "%s: unknown subcommand in %q", page, m[1]) {
					assert.Subset(t, reference.optionsOf(command), ownOptions(m[1]), "%s: unknown option in %q", page, m[1])
				}
			}
		}
		assert.NotZero(t, examples, pattern)
	}
}
