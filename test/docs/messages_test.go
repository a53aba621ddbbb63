package docs_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	// quotedCommand matches a command line in a message, and the verb that follows if it is only mentioned.
	quotedCommand = regexp.MustCompile(`'virtlvm (?:--host \S+ )?([a-z][^']*)'( will not| would| was run)?`)
	// synopsisWithArgument matches the synopsis of a command that cannot run without further words.
	synopsisWithArgument = regexp.MustCompile(`^virtlvm [a-z -]+ (--|[A-Z(])`)
)

// The random administrator pastes the remedies that it meets. This test reads the others too.
func TestMessagesNameCompleteCommands(t *testing.T) {
	reference := readCLIReference()
	var remedies int
	for position, text := range messagesOfProduct(t) {
		for _, m := range quotedCommand.FindAllStringSubmatch(text, -1) {
			line := m[1]
			command := reference.find(line)
			name := command.Name
			isRemedy := m[2] == ""
			hasComputedName := name == "" && strings.Contains(line, computed)
			if !isRemedy || hasComputedName || !assert.NotEmpty(t, name, "%s: unknown subcommand in %q", position, line) {
				continue
			}
			remedies++
			assert.Subset(t, reference.optionsOf(command), ownOptions(line), "%s: unknown option in %q", position, line)
			lacksArguments := line == name && synopsisWithArgument.MatchString(command.Synopsis)
			assert.False(t, lacksArguments, "%s: %q lacks its arguments", position, line)
		}
	}
	assert.Greater(t, remedies, 100)
}

// messagesOfProduct returns the string literals that name a command. The parts of a concatenation count as one literal.
func messagesOfProduct(t *testing.T) map[token.Position]string {
	found := map[token.Position]string{}
	files := token.NewFileSet()
	collect := func(node ast.Node) bool {
		text := textOf(node)
		hasCommand := quotedCommand.MatchString(text)
		if hasCommand {
			found[files.Position(node.Pos())] = text
		}
		return !hasCommand
	}
	readFile := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err == nil {
			ast.Inspect(file, collect)
		}
		return err
	}
	require.NoError(t, filepath.WalkDir("../../internal", readFile))
	require.NoError(t, filepath.WalkDir("../../cmd", readFile))
	return found
}

// computed stands for a value that is known only at run time.
const computed = "%s"

func textOf(node ast.Node) string {
	if template, _, ok := advice(node); ok {
		return "'" + textOf(template) + "'"
	}
	if sum, ok := node.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return textOf(sum.X) + textOf(sum.Y)
	}
	if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		text, _ := strconv.Unquote(literal.Value) // the parser has checked it
		return text
	}
	return computed
}
