// Package docs_test checks the references and examples of the documentation.
package docs_test

import (
	"io/fs"
	"net/url"
	"os"
	"os/exec"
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
	// concatenation separates the parts of a string that is wrapped.
	concatenation = regexp.MustCompile(`" *\+\s*"`)
	// manualPath matches a page in the source or on a host, and a heading that a message names before it.
	manualPath = regexp.MustCompile(`(?:'([A-Z][^'\n]*)' in /usr/share/)?\bdoc(s|/virtlvm)/([\w/-]+\.(?:md|yaml)(?:#[\w-]+)?)`)
)

// anchorOf returns the anchor that GitHub generates for a heading.
func anchorOf(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// resolves reports whether the file exists and, given an anchor, has that heading.
func resolves(tree fs.FS, target string) bool {
	name, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := fs.Stat(tree, name)
		return err == nil
	}
	page, err := fs.ReadFile(tree, name)
	headings := heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(string(page), ""), -1)
	return err == nil && slices.ContainsFunc(headings, func(h []string) bool { return anchor == anchorOf(h[1]) })
}

func joinLiterals(source string) string { return concatenation.ReplaceAllString(source, "") }

// namedPages returns the pages that a text names by their path in the source, and those that it names by their path on a host.
// Both are relative to the manual.
func namedPages(text string) (inSource, installed []string) {
	// Man pages escape hyphens.
	for _, m := range manualPath.FindAllStringSubmatch(strings.ReplaceAll(joinLiterals(text), `\-`, "-"), -1) {
		section, isInSource, page := m[1], m[2] == "s", m[3]
		if section != "" {
			page += "#" + anchorOf(section)
		}
		if isInSource {
			inSource = append(inSource, page)
		} else {
			installed = append(installed, page)
		}
	}
	return inSource, installed
}

// links returns the relative links of a Markdown file, as paths from the root.
func links(name, text string) []string {
	if path.Ext(name) != ".md" {
		return nil
	}
	var targets []string
	prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(text, ""), "")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		if strings.HasPrefix(m[1], "#") {
			targets = append(targets, name+m[1])
		} else if u, err := url.Parse(m[1]); err != nil || !u.IsAbs() {
			targets = append(targets, path.Join(path.Dir(name), m[1]))
		}
	}
	return targets
}

// eachText visits the text files of a tree, without what is generated or downloaded.
func eachText(t *testing.T, tree fs.FS, visit func(name, text string)) {
	t.Helper()
	skipped := []string{".git", "build", "cockpit/dist", "cockpit/node_modules", "test/docs", "test/e2e/logs"}
	require.NoError(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(skipped, name):
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		content, err := fs.ReadFile(tree, name)
		if isBinary := slices.Contains(content, 0); err != nil || isBinary {
			return err
		}
		visit(name, string(content))
		return nil
	}))
}

// brokenReferences returns "FILE: TARGET" for each reference that does not resolve. A link in the installed manual, and a path on a
// host in any file of the source, such as a message or the Cockpit page, must lead to an installed page.
func brokenReferences(t *testing.T, source, manual fs.FS) []string {
	t.Helper()
	const installedAt = "/usr/share/doc/virtlvm/"
	var broken []string
	eachText(t, source, func(name, text string) {
		inSource, installed := namedPages(text)
		targets := links(name, text)
		for _, page := range inSource {
			targets = append(targets, "docs/"+page)
		}
		for _, target := range targets {
			if !resolves(source, target) {
				broken = append(broken, name+": "+target)
			}
		}
		for _, page := range installed {
			if !resolves(manual, page) {
				broken = append(broken, name+": "+installedAt+page)
			}
		}
	})
	eachText(t, manual, func(name, text string) {
		for _, target := range links(name, text) {
			if !resolves(manual, target) {
				broken = append(broken, installedAt+name+": "+target)
			}
		}
	})
	return broken
}

// installedManual returns the manual as the package has it.
func installedManual(t *testing.T) fs.FS {
	t.Helper()
	dir := t.TempDir()
	output, err := exec.CommandContext(t.Context(), "../../tools/install-docs.sh", dir).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return os.DirFS(dir)
}

func TestReferencesResolve(t *testing.T) {
	for _, reference := range brokenReferences(t, os.DirFS("../.."), installedManual(t)) {
		t.Errorf("%s does not exist", reference)
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	a := file("# 1. The `--x` flag\n```\n# code\n[x](code.md)\n```\n[ok](#1-the---x-flag) [bad](#code)")
	b := file("# Do it\n[ok](../a.md) [ok](https://example.org/x) `[x](code.md)` [bad](a.md) [source only](../development/d.md)")
	source := fstest.MapFS{
		"docs/a.md":             a,
		"docs/development/d.md": file("# Details"),
		"docs/how-to/b.md":      b,
		"main.go":               file("// See docs/a.md, docs/development/d.md, docs/a.md#gone and docs/gone.md, not gendocs/x.md."),
		"message.go":            file("'Do it' in /usr/share/doc/virtlvm/how-to/b.md, 'Undo it' in /usr/share/doc/virtlvm/how-to/b.md"),
		"page.8":                file(`/usr/share/doc/virtlvm/how\-to/b.md /usr/share/doc/virtlvm/how\-to/c.md`),
		"page.tsx":              file("<p>See /usr/share/doc/virtlvm/development/d.md</p>"),
	}
	assert.Equal(t, []string{
		"docs/a.md: docs/a.md#code",
		"docs/how-to/b.md: docs/how-to/a.md",
		"main.go: docs/a.md#gone",
		"main.go: docs/gone.md",
		"message.go: /usr/share/doc/virtlvm/how-to/b.md#undo-it",
		"page.8: /usr/share/doc/virtlvm/how-to/c.md",
		"page.tsx: /usr/share/doc/virtlvm/development/d.md",
		"/usr/share/doc/virtlvm/a.md: a.md#code",
		"/usr/share/doc/virtlvm/how-to/b.md: how-to/a.md",
		"/usr/share/doc/virtlvm/how-to/b.md: development/d.md",
	}, brokenReferences(t, source, fstest.MapFS{"a.md": a, "how-to/b.md": b}))
}
