package setup

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Tokens of lvm.conf(5), as read by libdm-config.c.
const quotedString = `"(?:[^"\\]|\\(?s:.))*"|'[^']*'`

var (
	blankToken = regexp.MustCompile(`^(?:[\s\v]|#.*)*`)
	nameToken  = regexp.MustCompile(`^(?:` + quotedString + `|[^\s#={}\[\],"'][^\s#={}]*)`)
	valueToken = regexp.MustCompile(`^(?:[-+.\d][.\d]*|` + nameToken.String() + `)`)
)

type span struct{ start, end int }

// lvmSyntax locates the settings in an LVM configuration file so that they can be edited in place. lvmconfig can
// write a file too, but it discards the administrator's comments.
type lvmSyntax struct {
	text     string
	pos      int
	values   map[string][]span // by "section/key"
	sections map[string]int    // offset of the closing brace
}

func parseLVM(text string) (*lvmSyntax, error) {
	s := &lvmSyntax{text: text, values: map[string][]span{}, sections: map[string]int{}}
	if strings.ContainsRune(text, 0) || strings.HasPrefix(text, "\ufeff") {
		return nil, errors.New("LVM does not support byte order marks or UTF-16; save the file as plain UTF-8")
	}
	for s.skipBlanks() < len(text) {
		if !s.entry("") {
			return nil, fmt.Errorf("syntax error on line %d; correct it and verify the file with 'lvmconfig --validate'", 1+strings.Count(text[:s.pos], "\n"))
		}
	}
	return s, nil
}

func (s *lvmSyntax) skipBlanks() int {
	s.pos += len(blankToken.FindString(s.text[s.pos:]))
	return s.pos
}

func (s *lvmSyntax) token(pattern *regexp.Regexp) string {
	token := pattern.FindString(s.text[s.skipBlanks():])
	s.pos += len(token)
	return token
}

func (s *lvmSyntax) accept(symbol string) bool {
	found := strings.HasPrefix(s.text[s.skipBlanks():], symbol)
	if found {
		s.pos += len(symbol)
	}
	return found
}

// entry reads one section or assignment and reports whether it is valid.
func (s *lvmSyntax) entry(parent string) bool {
	name := strings.Trim(s.token(nameToken), `"'/`)
	key := path.Join(parent, name)
	switch {
	case name == "":
	case s.accept("{"):
		for !s.accept("}") {
			if !s.entry(key) {
				return false
			}
		}
		s.sections[key] = s.pos - 1
		return true
	case s.accept("="):
		start := s.skipBlanks()
		valid := s.value()
		s.values[key] = append(s.values[key], span{start, s.pos})
		return valid
	}
	return false
}

func (s *lvmSyntax) value() bool {
	if !s.accept("[") {
		return s.token(valueToken) != ""
	}
	for !s.accept("]") {
		if s.token(valueToken) == "" {
			return false
		}
		s.accept(",")
	}
	return true
}

// withItems returns the text with items at the start of the list "section/key". Everything else is preserved.
func (s *lvmSyntax) withItems(key, items string) string {
	spans := s.values[key]
	if len(spans) == 0 {
		return s.with(key, "[ "+items+" ]")
	}
	text := s.text
	for _, v := range slices.Backward(spans) {
		text = text[:v.start] + "[ " + items + "," + strings.TrimPrefix(text[v.start:], "[")
	}
	return text
}

// with returns the text with "section/key" set to value. Everything else is preserved.
func (s *lvmSyntax) with(key, value string) string {
	text, eol := s.text, lineEnding(s.text)
	if spans := s.values[key]; len(spans) > 0 {
		for _, v := range slices.Backward(spans) {
			text = text[:v.start] + value + text[v.end:]
		}
		return text
	}
	section, name, _ := strings.Cut(key, "/")
	line := "\t" + name + " = " + value
	end, found := s.sections[section]
	if !found {
		return appendLines(text, section+" {", line, "}")
	}
	before := strings.TrimRight(text[:end], " \t")
	if !strings.HasSuffix(before, "\n") {
		line = eol + line
	}
	return before + line + eol + text[len(before):]
}
