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

// schemasPage lists the journal schema of each release.
const schemasPage = "docs/development/formats.md"

// commitHash matches an abbreviated or full hash, also within a version. A number, or a word such as "defaced", is none.
var commitHash = regexp.MustCompile(`\bg?([0-9a-f]{7}|[0-9a-f]{40})\b`)

func commitHashes(text string) []string {
	var found []string
	for _, m := range commitHash.FindAllStringSubmatch(text, -1) {
		if strings.ContainsAny(m[1], "0123456789") && strings.ContainsAny(m[1], "abcdef") && m[1] != "ed25519" {
			found = append(found, m[1])
		}
	}
	return found
}

func TestCommitHashesAreFound(t *testing.T) {
	const text = `runs 1a2b3c4 or 0.1.0\-dev\-1070\-ge2709d5, not 1048576, defaced, ed25519 or 8f0e6b0a-0000`
	assert.Equal(t, []string{"1a2b3c4", "e2709d5"}, commitHashes(text))
}

func TestPagesNameNoCommits(t *testing.T) {
	tree := os.DirFS("../..")
	patterns := []string{"*.md", "docs/*.*", "docs/*/*.*", "docs/*/*/*.*", "changelog/*/*", "packaging/man/*", "packaging/doc/*"}
	for _, pattern := range patterns {
		pages, err := fs.Glob(tree, pattern)
		require.NoError(t, err)
		require.NotEmpty(t, pages, pattern)
		for _, page := range pages {
			text, err := fs.ReadFile(tree, page)
			require.NoError(t, err)
			assert.Empty(t, commitHashes(string(text)), "%s: use the name of the release", page)
		}
	}
}

func TestEachReleaseIsDatedAndListed(t *testing.T) {
	tree := os.DirFS("../..")
	version, err := fs.ReadFile(tree, "VERSION")
	require.NoError(t, err)
	assert.DirExists(t, "../../changelog/"+strings.TrimSpace(string(version)))
	page, err := fs.ReadFile(tree, schemasPage)
	require.NoError(t, err)
	releases, err := fs.ReadDir(tree, "changelog")
	require.NoError(t, err)
	for _, release := range releases {
		if release.IsDir() {
			assert.FileExists(t, "../../changelog/"+release.Name()+"/DATE")
			name, _, _ := strings.Cut(release.Name(), "-g") // without the commit
			assert.True(t, strings.Contains(string(page), "| "+name+" |"), "%s does not list %s", schemasPage, name)
		}
	}
}
