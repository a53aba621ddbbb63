package docs_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The reading order in ARCHITECTURE.md has a row for each guarantee, and names only tests that exist.
func TestReadingOrderCoversTheGuarantees(t *testing.T) {
	architecture, err := os.ReadFile("../../ARCHITECTURE.md")
	require.NoError(t, err)
	guarantees, err := os.ReadFile("../../docs/explanation/guarantees.md")
	require.NoError(t, err)

	whatHolds, _, _ := strings.Cut(string(guarantees), "## Assumptions")
	subjects := regexp.MustCompile(`(?m)^\| \[([^\]]+)\]`).FindAllStringSubmatch(whatHolds, -1)
	require.NotEmpty(t, subjects)
	for _, subject := range subjects {
		assert.Contains(t, string(architecture), "\n| "+subject[1]+" | ")
	}

	tests := testNames(t, "../../internal", "../../test")
	for _, name := range regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(string(architecture), -1) {
		assert.True(t, tests[name[1]], "%s does not exist", name[1])
	}
}

func testNames(t *testing.T, dirs ...string) map[string]bool {
	t.Helper()
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	names := map[string]bool{}
	for _, dir := range dirs {
		require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, match := range declaration.FindAllSubmatch(source, -1) {
				names[string(match[1])] = true
			}
			return err
		}))
	}
	return names
}
