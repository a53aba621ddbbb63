// Package docs_test checks the references and examples of the documentation.
package docs_test

import (
	"io/fs"
	"net/url"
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
	fencedCode  = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode  = regexp.MustCompile("`[^`\n]*`")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	manualPath  = regexp.MustCompile(`\bdoc(?:s|/virtlvm)/([\w/-]+\.(?:md|yaml)(?:#[\w-]+)?)`)
)

// resolves reports whether the file exists and, given an anchor, has a heading for which GitHub generates it.
func resolves(tree fs.FS, target string) bool {
	name, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := fs.Stat(tree, name)
		return err == nil
	}
	page, err := fs.ReadFile(tree, name)
	headings := heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(string(page), ""), -1)
	return err == nil && slices.ContainsFunc(headings, func(h []string) bool {
		return anchor == strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")
	})
}

// references returns the manual pages that a file names and its relative links, as paths from the root.
func references(name, text string) []string {
	var targets []string
	// Man pages escape hyphens.
	for _, m := range manualPath.FindAllStringSubmatch(strings.ReplaceAll(text, `\-`, "-"), -1) {
		targets = append(targets, "docs/"+m[1])
	}
	if path.Ext(name) == ".md" {
		prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(text, ""), "")
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			if strings.HasPrefix(m[1], "#") {
				targets = append(targets, name+m[1])
			} else if u, err := url.Parse(m[1]); err != nil || !u.IsAbs() {
				targets = append(targets, path.Join(path.Dir(name), m[1]))
			}
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// brokenReferences returns "FILE: TARGET" for each reference in the tree that does not resolve.
func brokenReferences(t *testing.T, tree fs.FS) []string {
	t.Helper()
	var broken []string
	require.NoError(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "build", "cockpit/dist", "cockpit/node_modules", "test/docs", "test/e2e/logs"}, name):
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		content, err := fs.ReadFile(tree, name)
		if err != nil || slices.Contains(content, 0) { // binary
			return err
		}
		for _, target := range references(name, string(content)) {
			if !resolves(tree, target) {
				broken = append(broken, name+": "+target)
			}
		}
		return nil
	}))
	return broken
}

func TestReferencesResolve(t *testing.T) {
	for _, reference := range brokenReferences(t, os.DirFS("../..")) {
		t.Errorf("%s does not exist", reference)
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	tree := fstest.MapFS{
		"docs/a.md":        {Data: []byte("# 1. The `--x` flag\n```\n# code\n[x](code.md)\n```\n[ok](#1-the---x-flag) [bad](#code)")},
		"docs/how-to/b.md": {Data: []byte("[ok](../a.md) [ok](https://example.org/x) `[x](code.md)` [bad](a.md)")},
		"main.go":          {Data: []byte("// See docs/a.md, docs/a.md#gone and docs/gone.md, not gendocs/x.md.")},
		"page.8":           {Data: []byte(`/usr/share/doc/virtlvm/how\-to/b.md /usr/share/doc/virtlvm/how\-to/c.md`)},
	}
	assert.Equal(t, []string{
		"docs/a.md: docs/a.md#code",
		"docs/how-to/b.md: docs/how-to/a.md",
		"main.go: docs/a.md#gone",
		"main.go: docs/gone.md",
		"page.8: docs/how-to/c.md",
	}, brokenReferences(t, tree))
}
