package docs_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const programs = `(?:virtlvm|virsh|ssh|scp|lv[a-z]+|vg[a-z]+|pv[a-z]+|qemu-img|` +
	`systemctl|journalctl|rclone|rbd|multipath|ip|bridge|rm|cp|ch[mo][a-z]+)`

var (
	// assembledInQuotes matches a command in a message that has a value.
	assembledInQuotes = regexp.MustCompile("(?:^|[ (])(?:'" + programs + " [^']*|`virtlvm [a-z]+ [a-z]+ [^`]*)%[^%]")
	// punctuatedValue matches a word of a template that has a value and a shell's character, other than a final semicolon.
	punctuatedValue = regexp.MustCompile(`%\S*(?:[&|()<>'"$]|;\S)|[&|()<>'"$;]\S*%`)
	// assembledAlone matches a text that is one command of virtlvm with a value.
	assembledAlone = regexp.MustCompile(`^virtlvm ([a-z][^';,]*%[^%].*)$`)
)

// advice returns the template and the values of a call that builds a command.
func advice(node ast.Node) (template ast.Expr, values []ast.Expr, ok bool) {
	call, isCall := node.(*ast.CallExpr)
	switch {
	case isCall && slices.Contains([]string{"Advise", "CommandLine"}, functionOf(call)):
		return call.Args[0], call.Args[1:], true
	case isCall && slices.Contains([]string{"AdviseOn", "CommandLineOn"}, functionOf(call)):
		return call.Args[1], call.Args[2:], true
	}
	return nil, nil, false
}

func functionOf(call *ast.CallExpr) string {
	switch function := call.Fun.(type) {
	case *ast.Ident:
		return function.Name
	case *ast.SelectorExpr:
		if pkg, ok := function.X.(*ast.Ident); ok && (pkg.Name == "api" || pkg.Name == "message") {
			return function.Sel.Name
		}
	}
	return ""
}

// faultOfAdvice says what is wrong with a call that builds a command, or returns "".
func faultOfAdvice(template ast.Expr, values []ast.Expr) string {
	if _, isLiteral := template.(*ast.BasicLit); !isLiteral {
		return "the template is not a literal"
	}
	if strings.Count(textOf(template), "%") != len(values) || strings.Contains(textOf(template), "%[") {
		return "each verb needs a value of its own"
	}
	if punctuatedValue.MatchString(textOf(template)) {
		return "a shell's character would be quoted with the value beside it"
	}
	isQuoted := func(value ast.Expr) bool {
		call, isCall := value.(*ast.CallExpr)
		return isCall && slices.Contains([]string{"Quote", "DiskName"}, functionOf(call))
	}
	if slices.ContainsFunc(values, isQuoted) {
		return "a value is quoted twice"
	}
	return ""
}

// faultsOfCommands returns the places in a file that put a value into a command without api.Advise, or misuse that.
func faultsOfCommands(t *testing.T, reference cliReference, path string, source any) (faults []string) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	report := func(node ast.Node, fault string) {
		faults = append(faults, files.Position(node.Pos()).String()+": "+fault)
	}
	var check func(node ast.Node) bool
	check = func(node ast.Node) bool {
		if template, values, ok := advice(node); ok {
			if fault := faultOfAdvice(template, values); fault != "" {
				report(node, fault)
			}
			return false
		}
		text, operands := literalsOf(node)
		if text == "" {
			return true
		}
		if isAssembled(reference, text) {
			report(node, "build this command with api.Advise: "+text)
		}
		for _, operand := range operands {
			ast.Inspect(operand, check)
		}
		return false
	}
	ast.Inspect(file, check)
	return faults
}

// literalsOf returns the text of a literal or a concatenation, and its other operands.
func literalsOf(node ast.Node) (text string, operands []ast.Node) {
	if _, isLiteral := node.(*ast.BasicLit); isLiteral {
		return textOf(node), nil
	}
	sum, isBinary := node.(*ast.BinaryExpr)
	if !isBinary || sum.Op != token.ADD {
		return "", nil
	}
	for _, operand := range []ast.Node{sum.X, sum.Y} {
		part, others := literalsOf(operand)
		if part == "" {
			part = computed
			others = []ast.Node{operand}
		}
		text += part
		operands = append(operands, others...)
	}
	return text, operands
}

func isAssembled(reference cliReference, text string) bool {
	if match := assembledAlone.FindStringSubmatch(text); match != nil {
		return reference.find(match[1]).Name != ""
	}
	return assembledInQuotes.MatchString(text)
}

// A name with a space or a shell's characters makes a command that was assembled as text act on something else.
func TestCommandsInMessagesAreBuiltByAdvise(t *testing.T) {
	reference := readCLIReference()
	checkFile := func(path string, _ fs.DirEntry, err error) error {
		isProduct := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err == nil && isProduct && !strings.HasSuffix(path, "api/advise.go") {
			assert.Empty(t, faultsOfCommands(t, reference, path, nil))
		}
		return err
	}
	for _, dir := range []string{"internal", "cmd", "hooks"} {
		require.NoError(t, filepath.WalkDir("../../"+dir, checkFile))
	}
}

func TestAssembledCommandsAreFound(t *testing.T) {
	reference := readCLIReference()
	for expression, faults := range map[string]int{
		`"run " + api.Advise("virtlvm guest stop %s", g) + " or 'virtlvm status'"`: 0,
		`fmt.Sprintf("virtlvm on %s is too old", host)`:                            0,
		`fmt.Sprintf("run 'virtlvm guest stop %s'", api.Quote(g))`:                 1,
		`"run 'virsh destroy " + g + "'"`:                                          1,
		`api.Advise("virtlvm guest stop %s&& true", g)`:                            1,
		`api.Advise("rm %s; rm %s", a, b)`:                                         0,
		`"virtlvm guest stop " + g`:                                                1,
		`api.Advise("virtlvm guest stop " + g)`:                                    1,
		`api.Advise("virtlvm guest stop %s", api.Quote(g))`:                        1,
		`"run " + api.AdviseOn(host, "virsh destroy %s")`:                          1,
	} {
		assert.Len(t, faultsOfCommands(t, reference, "example.go", "package p\nvar _ = "+expression), faults, expression)
	}
}
