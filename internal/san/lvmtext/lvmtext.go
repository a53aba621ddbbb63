// Package lvmtext parses the syntax of LVM's metadata, which lvm.conf(5) describes.
package lvmtext

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/base/limit"
)

// maxDepth bounds the nesting of sections. LVM uses five levels.
const maxDepth = 16

// Limits that the metadata of 10,000 volumes with 40 segments each stays below.
const (
	maxSections = 500_000
	maxWords    = 10_000_000
)

// checkParts counts the parts of a text before any of them takes memory. It leaves errors of syntax to the parser.
func checkParts(text string) error {
	if len(text) <= maxWords && strings.Count(text, "{") <= maxSections {
		return nil
	}
	s := scanner{text: text}
	var sections, words int
	for s.peek() != 0 && sections <= maxSections && words <= maxWords {
		switch s.peek() {
		case '{':
			sections++
			s.at++
		case '}', '=', '[', ']', ',':
			s.at++
		default:
			if _, err := s.word(); err != nil {
				s.at = len(text)
			}
			words++
		}
	}
	if err := cmp.Or(limit.Check(sections, maxSections, "sections"), limit.Check(words, maxWords, "names and values")); err != nil {
		return fmt.Errorf("it %w", err)
	}
	return nil
}

// Section is a node of the syntax. Its strings are parts of the parsed text.
type Section struct {
	Name     string
	Values   map[string][]string // a single value is a list of one
	Sections []*Section
	// Start and End are the offsets of its name, and of the byte after its closing brace.
	Start, End int
}

// Parse returns a section without a name that contains the whole text.
func Parse(text string) (*Section, error) { return Outline(text, "") }

// Outline is Parse, but skips the content of the subsections of each section named skip. They have only a name and offsets.
func Outline(text, skip string) (*Section, error) {
	if err := checkParts(text); err != nil {
		return nil, err
	}
	root := &Section{}
	if err := (&scanner{text: text, skip: skip}).body(root, 0); err != nil {
		return nil, err
	}
	return root, nil
}

// Text returns a single value, or "" if there is none.
func (s *Section) Text(key string) string {
	if len(s.Values[key]) != 1 {
		return ""
	}
	return s.Values[key][0]
}

// Number returns -1 for a value that is absent, or is not a number from 0 to 2^53.
func (s *Section) Number(key string) int64 { return Number(s.Text(key)) }

// Number returns -1 for a text that is not a number from 0 to 2^53.
func Number(text string) int64 {
	n, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return -1
	}
	return int64(n)
}

// Children returns the subsections of a subsection, which may be absent.
func (s *Section) Children(name string) []*Section {
	for _, sub := range s.Sections {
		if sub.Name == name {
			return sub.Sections
		}
	}
	return nil
}

var errTruncated = errors.New("the text is truncated")

type scanner struct {
	text string
	at   int
	skip string // see Outline
}

// peek skips spaces and comments, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	inComment := false
	for ; s.at < len(s.text); s.at++ {
		c := s.text[s.at]
		inComment = c == '#' || (inComment && c != '\n')
		isSpace := c == ' ' || c == '\t' || c == '\r' || c == '\n'
		if !inComment && !isSpace {
			return c
		}
	}
	return 0
}

func (s *scanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

func (s *scanner) unexpected() error {
	if s.peek() == 0 {
		return errTruncated
	}
	return fmt.Errorf("line %d has an unexpected %q", 1+strings.Count(s.text[:s.at], "\n"), s.text[s.at])
}

// word reads a name, a number or a quoted string.
func (s *scanner) word() (string, error) {
	if s.accept('"') {
		return s.restOfString()
	}
	length := strings.IndexAny(s.text[s.at:], " \t\r\n#={}[],\"\x00")
	if length < 0 {
		length = len(s.text) - s.at
	}
	if length == 0 {
		return "", s.unexpected()
	}
	s.at += length
	return s.text[s.at-length : s.at], nil
}

// restOfString keeps the escapes, which only descriptions contain.
func (s *scanner) restOfString() (string, error) {
	for start := s.at; s.at < len(s.text); s.at++ {
		switch s.text[s.at] {
		case '\\':
			s.at++
		case '"':
			s.at++
			return s.text[start : s.at-1], nil
		}
	}
	return "", errTruncated
}

func (s *scanner) value() ([]string, error) {
	if !s.accept('[') {
		word, err := s.word()
		return []string{word}, err
	}
	var list []string
	for !s.accept(']') {
		word, err := s.word()
		if err != nil {
			return nil, err
		}
		list = append(list, word)
		s.accept(',')
	}
	return list, nil
}

// body reads the content of a section or, at depth 0, of the whole text.
func (s *scanner) body(into *Section, depth int) error {
	into.Values = map[string][]string{}
	for {
		if depth == 0 && s.peek() == 0 {
			return nil
		}
		if depth > 0 && s.accept('}') {
			return nil
		}
		if err := s.entry(into, depth); err != nil {
			return err
		}
	}
}

// entry adds the next value or subsection to a section.
func (s *scanner) entry(parent *Section, depth int) error {
	start := s.at
	name, err := s.word()
	if err != nil {
		return err
	}
	if s.accept('=') {
		parent.Values[name], err = s.value()
		return err
	}
	if depth == maxDepth || !s.accept('{') {
		return s.unexpected()
	}
	sub := &Section{Name: name, Start: start}
	if s.skip != "" && parent.Name == s.skip {
		err = s.skipBody()
	} else {
		err = s.body(sub, depth+1)
	}
	sub.End = s.at
	parent.Sections = append(parent.Sections, sub)
	return err
}

// skipBody advances beyond the brace that closes the current section.
func (s *scanner) skipBody() error {
	for depth := 1; depth > 0; {
		c := s.peek()
		if c == 0 {
			return errTruncated
		}
		s.at++
		switch c {
		case '{':
			depth++
		case '}':
			depth--
		case '"':
			if _, err := s.restOfString(); err != nil {
				return err
			}
		}
	}
	return nil
}
