package seed

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"virtlvm/internal/base/limit"
)

// cloud-init reads YAML with PyYAML's SafeLoader, which differs from Go's parser in tabs, tags and duplicate keys.

var (
	errorLine = regexp.MustCompile(`^yaml: line (\d+):`)
	dateLike  = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
)

const safeTags = "! !!null !!bool !!int !!float !!binary !!timestamp !!omap !!pairs !!set !!str !!seq !!map !!merge !!python/unicode"

// mapping parses a YAML document whose top level is a mapping or empty. The node is never nil.
func mapping(text string) (*yaml.Node, error) {
	if err := checkParts(text); err != nil {
		return &yaml.Node{}, err
	}
	root, err := parseYAML(text)
	if syntax, isSyntax := errors.AsType[syntaxError](err); isSyntax {
		err = fmt.Errorf("it is not a valid YAML mapping near line %s; check the indentation and quotes", lineOf(text, syntax))
	}
	if err != nil {
		if _, withoutTabs := parseYAML(strings.ReplaceAll(text, "\t", " ")); withoutTabs != nil {
			return root, err
		}
	}
	// The search finds the first tab that is not text.
	tabs := strings.Count(text, "\t")
	if n := sort.Search(tabs, func(n int) bool { return !tabsAreText(text, n+1) }); n < tabs {
		before, _, _ := strings.Cut(strings.Replace(text, "\t", " ", n), "\t")
		return root, fmt.Errorf("line %d has a tab outside quoted text, which cloud-init rejects; use spaces", 1+strings.Count(before, "\n"))
	}
	if err != nil {
		return root, err
	}
	return root, eachNode(root, checkNode)
}

// checkParts counts what can begin an entry, wherever it stands. The YAML library also takes Unicode's line breaks.
func checkParts(text string) error {
	const maxParts = 30_000
	parts := 0
	for _, separator := range []string{"\n", "\u0085", "\u2028", "\u2029", ",", "[", "{", "- ", "-\t", "? ", "?\t"} {
		parts += strings.Count(text, separator)
	}
	parts += strings.Count(text, "\r") - strings.Count(text, "\r\n")
	if err := limit.Check(parts, maxParts, "lines and list items"); err != nil {
		return fmt.Errorf("it %w; let the guest download large files", err)
	}
	return nil
}

// syntaxError is an error of the YAML library. It can quote the text, and finding its line can take further passes.
type syntaxError struct{ error }

func parseYAML(text string) (*yaml.Node, error) {
	root, dec := &yaml.Node{}, yaml.NewDecoder(strings.NewReader(text))
	for {
		var doc yaml.Node
		switch err := dec.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return root, syntaxError{err}
		case root.Kind != 0:
			return root, fmt.Errorf("a second YAML document begins in line %d; remove the ---", doc.Line)
		}
		if root = doc.Content[0]; root.Kind != yaml.MappingNode && root.Tag != "!!null" {
			return root, fmt.Errorf("it is not a valid YAML mapping near line %d; write each setting as 'key: value'", root.Line)
		}
	}
}

// lineOf returns the line of an error. If that names none, it is the first line up to which the text causes the error.
func lineOf(text string, err error) string {
	if m := errorLine.FindStringSubmatch(err.Error()); m != nil {
		return m[1]
	}
	lines := strings.SplitAfter(text, "\n")
	return strconv.Itoa(sort.Search(len(lines), func(n int) bool {
		return fmt.Sprint(yaml.Unmarshal([]byte(strings.Join(lines[:n], "")), &yaml.Node{})) == err.Error()
	}))
}

// tabsAreText reports whether the first n tabs are in comments, quotes or blocks, where a letter could take their place.
func tabsAreText(text string, n int) bool {
	const marker = "t\ue000" // valid after a backslash too
	root, err := parseYAML(strings.ReplaceAll(strings.Replace(text, "\t", marker, n), "\t", " "))
	return err == nil && eachNode(root, func(n *yaml.Node) error {
		if n.Style&^yaml.TaggedStyle == 0 && strings.Contains(n.Value, marker) {
			return errors.New("a tab in plain text")
		}
		return nil
	}) == nil
}

func eachNode(n *yaml.Node, visit func(*yaml.Node) error) error {
	err := visit(n)
	for i := 0; i < len(n.Content) && err == nil; i++ {
		err = eachNode(n.Content[i], visit)
	}
	return err
}

func checkNode(n *yaml.Node) error {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if key := n.Content[i]; key.Kind == yaml.MappingNode || key.Kind == yaml.SequenceNode {
			return fmt.Errorf("line %d has a key in brackets or braces; quote it, or begin a template with '## template: jinja'", key.Line)
		}
	}
	_, badDate := time.Parse(time.DateOnly, n.Value)
	switch {
	case n.Style&yaml.TaggedStyle != 0 && !slices.Contains(strings.Fields(safeTags), n.Tag):
		return fmt.Errorf("line %d has a value that begins with !, which needs quotes", n.Line)
	case n.Kind == yaml.ScalarNode && n.Style == 0 && (n.Value == "=" || dateLike.MatchString(n.Value) && badDate != nil):
		return fmt.Errorf("line %d has a value that needs quotes", n.Line)
	}
	return nil
}

// valueOf returns the last value of a key in a mapping, or an empty node.
func valueOf(m *yaml.Node, key string) *yaml.Node {
	for i := len(m.Content) - 2; i >= 0; i -= 2 {
		if m.Content[i].Value == key {
			return cmp.Or(m.Content[i+1].Alias, m.Content[i+1])
		}
	}
	return &yaml.Node{}
}
