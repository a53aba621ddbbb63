package vgmeta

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

// section is a node of the syntax that lvm.conf(5) describes. A single value is stored as a list of one.
type section struct {
	name     string
	values   map[string][]string
	sections []*section
	// start and end are the offsets of its name, and of the byte after its closing brace.
	start, end int
}

func (s *section) text(key string) string {
	if len(s.values[key]) != 1 {
		return ""
	}
	return s.values[key][0]
}

// number returns -1 for a value that is absent, or is not a number from 0 to 2^53.
func (s *section) number(key string) int64 { return number(s.text(key)) }

func number(text string) int64 {
	n, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return -1
	}
	return int64(n)
}

// children returns the subsections of a subsection, which may be absent.
func (s *section) children(name string) []*section {
	for _, sub := range s.sections {
		if sub.name == name {
			return sub.sections
		}
	}
	return nil
}

var errTruncated = errors.New("the text is truncated")

type scanner struct {
	text string
	at   int
}

// peek skips spaces and comments, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	inComment := false
	for ; s.at < len(s.text); s.at++ {
		c := s.text[s.at]
		inComment = c == '#' || (inComment && c != '\n')
		if !inComment && c != ' ' && c != '\t' && c != '\r' && c != '\n' {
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
func (s *scanner) body(depth int) (*section, error) {
	body := &section{values: map[string][]string{}}
	for {
		if depth == 0 && s.peek() == 0 {
			return body, nil
		}
		if depth > 0 && s.accept('}') {
			return body, nil
		}
		if err := s.entry(body, depth); err != nil {
			return nil, err
		}
	}
}

// entry adds the next value or subsection to a section.
func (s *scanner) entry(parent *section, depth int) error {
	start := s.at
	name, err := s.word()
	if err != nil {
		return err
	}
	if s.accept('=') {
		parent.values[name], err = s.value()
		return err
	}
	if depth == maxDepth || !s.accept('{') {
		return s.unexpected()
	}
	sub, err := s.body(depth + 1)
	if err != nil {
		return err
	}
	sub.name = name
	sub.start = start
	sub.end = s.at
	parent.sections = append(parent.sections, sub)
	return nil
}
