package layers

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var lowerBudgets = flag.Bool("style.lower", false, "lower the numbers in "+budgetFile+" to those of the source")

// budgetFile has a line for each package with older code: its name, and how often it has each of the densities.
const budgetFile = "testdata/style.txt"

// density is a way to write code that the section "Style" of HACKING.md rules out.
type density int

const (
	multipleAssignment density = iota
	longCondition
	successBranch
	densities
)

var densityNames = [densities]string{"multiple assignments", "unnamed conditions of four or more terms", "branches on err == nil"}

func TestStyleOnlyImproves(t *testing.T) {
	found := map[string][densities][]string{}
	for _, top := range []string{"cmd", "hooks", "internal"} {
		eachSource(t, top, func(file string, positions *token.FileSet, source *ast.File) {
			places := found[path.Dir(file)]
			findDense(source, func(d density, at ast.Node) {
				places[d] = append(places[d], fmt.Sprintf("%s:%d", file, positions.Position(at.Pos()).Line))
			})
			found[path.Dir(file)] = places
		})
	}

	budgets := readBudgets(t)
	lowered := map[string][densities]int{}
	for pkg, places := range found {
		var counts [densities]int
		for d, name := range densityNames {
			allowed := budgets[pkg][d]
			assert.LessOrEqual(t, len(places[d]), allowed,
				"%s has new %s; see \"Style\" in HACKING.md. They are among:\n%s", pkg, name, strings.Join(places[d], "\n"))
			counts[d] = min(len(places[d]), allowed)
		}
		if counts != [densities]int{} {
			lowered[pkg] = counts
		}
	}

	if *lowerBudgets {
		writeBudgets(t, lowered)
		return
	}
	assert.Equal(t, budgets, lowered, "the source has become plainer; run make format, which lowers %s", budgetFile)
}

func TestDenseCodeIsFound(t *testing.T) {
	for statement, want := range map[string][]density{
		"a, b = 1, 2":                    {multipleAssignment},
		"a, b := f(), g()":               {multipleAssignment},
		"a, b = f()":                     nil,
		"a, b = b, a":                    nil,
		"if a && (b || c) && !d {}":      {longCondition},
		"switch { case a||b||c||d: }":    {longCondition},
		"for a && b && c && d {}":        {longCondition},
		"if a && b && c {}":              nil,
		"isReady := a && b && c && d":    nil,
		"if err == nil { err = next() }": {successBranch},
		"if err != nil { return }":       nil,
	} {
		source, err := parser.ParseFile(token.NewFileSet(), "a.go", fmt.Sprintf("package a; func f() { %s }", statement), 0)
		require.NoError(t, err)
		var got []density
		findDense(source, func(d density, _ ast.Node) { got = append(got, d) })
		assert.Equal(t, want, got, statement)
	}
}

func findDense(source *ast.File, report func(density, ast.Node)) {
	checkConditions := func(conditions ...ast.Expr) {
		for _, condition := range conditions {
			if termsOf(condition) > 3 {
				report(longCondition, condition)
			}
		}
	}
	ast.Inspect(source, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.AssignStmt:
			if len(n.Rhs) > 1 && !isSwap(n) {
				report(multipleAssignment, n)
			}
		case *ast.IfStmt:
			checkConditions(n.Cond)
			if types.ExprString(n.Cond) == "err == nil" {
				report(successBranch, n)
			}
		case *ast.ForStmt:
			checkConditions(n.Cond)
		case *ast.CaseClause:
			checkConditions(n.List...)
		}
		return true
	})
}

func isSwap(assignment *ast.AssignStmt) bool {
	isCrossed := func(left, right int) bool {
		return types.ExprString(assignment.Lhs[left]) == types.ExprString(assignment.Rhs[right])
	}
	return len(assignment.Rhs) == 2 && isCrossed(0, 1) && isCrossed(1, 0)
}

func termsOf(condition ast.Expr) int {
	switch e := ast.Unparen(condition).(type) {
	case *ast.UnaryExpr:
		return termsOf(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return termsOf(e.X) + termsOf(e.Y)
		}
	}
	return 1
}

func readBudgets(t *testing.T) map[string][densities]int {
	text, err := os.ReadFile(budgetFile)
	require.NoError(t, err)
	budgets := map[string][densities]int{}
	for line := range strings.Lines(string(text)) {
		var pkg string
		var counts [densities]int
		_, err := fmt.Sscan(line, &pkg, &counts[multipleAssignment], &counts[longCondition], &counts[successBranch])
		require.NoError(t, err, line)
		budgets[pkg] = counts
	}
	return budgets
}

func writeBudgets(t *testing.T, budgets map[string][densities]int) {
	var text []byte
	for _, pkg := range slices.Sorted(maps.Keys(budgets)) {
		counts := budgets[pkg]
		text = fmt.Appendln(text, pkg, counts[multipleAssignment], counts[longCondition], counts[successBranch])
	}
	require.NoError(t, os.WriteFile(budgetFile, text, 0o644))
}
