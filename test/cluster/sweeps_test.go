package cluster

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	sampleSweeps = flag.Bool("sweeps.sample", false, "run only a sample of each sweep")
	onlySweeps   = flag.Bool("sweeps.only", false, "run only the tests that -sweeps.sample or the race detector shortens")
	skipSweeps   = flag.Bool("sweeps.skip", false, "run all tests but the sweeps")
)

// sampled reports whether a test that tries many cases, such as every crash point, should try only some of them.
func sampled() bool { return *sampleSweeps }

// testsUsing returns the tests of this package whose source refers to one of the names, directly or through other declarations.
func testsUsing(names ...string) ([]string, error) {
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		return nil, err
	}
	users := map[string][]string{} // by identifier, the declarations that mention it
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			var declared []*ast.Ident
			switch n := n.(type) {
			case *ast.FuncDecl:
				declared = []*ast.Ident{n.Name}
			case *ast.ValueSpec:
				declared = n.Names
			default:
				return true
			}
			for part := range ast.Preorder(n) {
				if id, ok := part.(*ast.Ident); ok {
					for _, d := range declared {
						users[id.Name] = append(users[id.Name], d.Name)
					}
				}
			}
			return false
		})
	}
	reached := map[string]bool{}
	for queue := names; len(queue) > 0; queue = queue[1:] {
		if !reached[queue[0]] {
			reached[queue[0]] = true
			queue = append(queue, users[queue[0]]...)
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(reached)), func(name string) bool { return !strings.HasPrefix(name, "Test") }), nil
}

var (
	// sweepers are the names that make a test a sweep. A fleet runs the loops of three hosts for many simulated minutes.
	sweepers = []string{"sampled", "withFleet"}
	// shorteners add the names through which a test does less with the race detector.
	shorteners = append([]string{"raceOn", "adminSequences"}, sweepers...)
)

// selectSweeps implements -sweeps.only and -sweeps.skip.
func selectSweeps() error {
	selector, used := "test.run", shorteners
	if *skipSweeps {
		selector, used = "test.skip", sweepers
	} else if !*onlySweeps {
		return nil
	}
	names, err := testsUsing(used...)
	if err != nil {
		return err
	}
	return flag.Set(selector, "^("+strings.Join(names, "|")+")$")
}

func TestSweepsAreFound(t *testing.T) {
	t.Parallel()
	names, err := testsUsing(sweepers...)
	require.NoError(t, err)
	assert.Subset(t, names, []string{"TestCrashAtEveryLine", "TestGuestSnapshotSurvivesCrashes", "TestMergeSurvivesDaemonCrash"})
	assert.NotContains(t, names, "TestAdministrator")
	names, err = testsUsing(shorteners...)
	require.NoError(t, err)
	assert.Subset(t, names, []string{"TestCrashAtEveryLine", "TestAdministrator", "TestHostileDay", "TestSim"})
	assert.NotContains(t, names, "TestRowE")
}
