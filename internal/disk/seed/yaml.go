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

// cloud-init reads YAML with PyYAML's SafeLoader, which differs from Go's parser in tabs, tags and duplicate keys,
// and follows YAML 1.1 in what is a number or a truth value.

var (
	errorLine = regexp.MustCompile(`^yaml: line (\d+):`)
	dateLike  = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
	// sexagesimal matches a number in base 60. Nobody means one: it is a MAC address, a time or a pair of ports.
	sexagesimal = regexp.MustCompile(`^[-+]?([1-9][\d_]*(:[0-5]?\d)+|\d[\d_]*(:[0-5]?\d)+\.[\d_]*)$`)
	// respelled matches the other values that become a different text, such as 0644 (420), 1.10 (1.1) and on (True).
	respelled = regexp.MustCompile(`^([-+]?(0[0-7_]+|0x[\da-fA-F_]+|0b[01_]+|[1-9]\d*_[\d_]*|\d+\.\d+0)|\+[1-9]\d*|` +
		`yes|Yes|YES|no|No|NO|on|On|ON|off|Off|OFF|true|TRUE|false|FALSE)$`)
	// decimalMode matches permissions that lack their zero. As a decimal number, they would include the sticky bit.
	decimalMode = regexp.MustCompile(`^[67][0-7][0-7]$`)
)

// textKeys are those whose values, or the items of whose lists, cloud-init uses as text.
const textKeys = "password passwd plain_text_passwd hostname fqdn name set-name macaddress mac_address runcmd bootcmd packages"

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
		if err := checkSetting(n.Content[i].Value, n.Content[i+1]); err != nil {
			return err
		}
	}
	_, badDate := time.Parse(time.DateOnly, n.Value)
	switch {
	case n.Style&yaml.TaggedStyle != 0 && !slices.Contains(strings.Fields(safeTags), n.Tag):
		return fmt.Errorf("line %d has a value that begins with !, which needs quotes", n.Line)
	case isPlain(n) && (n.Value == "=" || (dateLike.MatchString(n.Value) && badDate != nil)):
		return fmt.Errorf("line %d has a value that needs quotes", n.Line)
	case isPlain(n) && sexagesimal.MatchString(n.Value):
		return fmt.Errorf("line %d has digits with colons, which cloud-init would read as a number in base 60; put them in quotes", n.Line)
	}
	return nil
}

func isPlain(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Style == 0 }

// checkSetting refuses a value that cloud-init would change before it uses it.
func checkSetting(key string, value *yaml.Node) error {
	if key == "permissions" && isPlain(value) && decimalMode.MatchString(value.Value) {
		return fmt.Errorf("line %d has permissions that cloud-init would read as a decimal number; put them in quotes", value.Line)
	}
	if !slices.Contains(strings.Fields(textKeys), key) {
		return nil
	}
	return checkText(value)
}

func checkText(n *yaml.Node) error {
	if isPlain(n) && respelled.MatchString(n.Value) {
		return fmt.Errorf("line %d has a value that cloud-init would read as a number or a truth value; put it in quotes", n.Line)
	}
	if n.Kind != yaml.SequenceNode {
		return nil
	}
	for _, item := range n.Content {
		if err := checkText(item); err != nil {
			return err
		}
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
