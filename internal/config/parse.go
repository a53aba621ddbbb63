package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
	"virtlvm/internal/base/plaintext"
)

// Parse parses a configuration; name identifies it in messages. The error is an *Error with all
// problems, or with only the first syntax error.
func Parse(name string, data []byte) (*Config, error) {
	text, err := plaintext.Decode(data)
	if invalid, found := errors.AsType[plaintext.EncodingError](err); found {
		return nil, newError([]Problem{{File: name, Line: invalid.Line, Message: "the file is not valid UTF-8; convert it with iconv"}})
	}
	data = []byte(text)
	if err == nil {
		err = checkParts(data)
	}
	if err != nil {
		return nil, newError([]Problem{{File: name, Line: 1, Message: err.Error()}})
	}
	doc := map[string]any{}
	if err := toml.Unmarshal(data, &doc); err != nil {
		return nil, newError([]Problem{syntaxProblem(name, data, err)})
	}
	p := parser{file: name, lines: indexLines(data), cfg: Default()}
	p.document(doc)
	if len(p.problems) == 0 {
		p.conflicts()
	}
	if len(p.problems) > 0 {
		return nil, newError(p.problems)
	}
	return p.cfg, nil
}

// checkParts counts what can begin a key or value, wherever it stands. The cost of the TOML library is quadratic in them.
func checkParts(data []byte) error {
	const maxParts = 5000
	parts := 0
	for _, separator := range []byte("=,.[{") {
		parts += bytes.Count(data, []byte{separator})
	}
	if err := limit.Check(parts, maxParts, "keys and values"); err != nil {
		return fmt.Errorf("the file %w; remove the unused ones, also from comments", err)
	}
	return nil
}

// parser collects problems while it fills a Config from a decoded document.
type parser struct {
	file     string
	lines    lineIndex
	cfg      *Config
	problems []Problem
}

func (p *parser) report(key, format string, args ...any) {
	p.problems = append(p.problems, Problem{File: p.file, Line: p.lines.of(key), Message: fmt.Sprintf(format, args...)})
}

func (p *parser) document(doc map[string]any) {
	for name, value := range doc {
		if name == vgSection {
			p.volumeGroups(value)
			continue
		}
		i := slices.IndexFunc(Sections, func(s Section) bool { return s.Name == name && s.Keys[0].set != nil })
		if i < 0 {
			p.report(name, "unknown section or key %q; known sections: %s", name, strings.Join(sections(), ", "))
			continue
		}
		table, ok := value.(map[string]any)
		if !ok {
			p.report(name, "%s must be a section; write [%s] on a separate line", name, name)
			continue
		}
		p.section(Sections[i], table)
	}
}

func (p *parser) section(section Section, table map[string]any) {
	for key, value := range table {
		path := section.Name + "." + key
		i := slices.IndexFunc(section.Keys, func(k Key) bool { return k.Name == key })
		if i < 0 {
			p.report(path, "unknown key %q in [%s]; known keys: %s", key, section.Name, strings.Join(section.names(), ", "))
			continue
		}
		err := section.Keys[i].set(p.cfg, value)
		if element, ok := errors.AsType[*elementError](err); ok {
			p.report(path+element.at, "%s: %v", path, element.err)
		} else if err != nil {
			p.report(path, "%s: %v", path, err)
		}
		p.cfg.noteSet(path)
	}
}

// conflicts reports individually valid values that contradict each other.
func (p *parser) conflicts() {
	for i, vg := range p.cfg.Scope.VolumeGroups {
		if slices.Contains(p.cfg.Scope.Exclude, vg) {
			p.report(elementPath("scope.volume_groups", i), "scope.volume_groups: %s is also in scope.exclude; remove it from one list", vg)
		}
	}
	p.claimConflicts()
}

// bareValue matches an assignment of unquoted words and captures them.
var bareValue = regexp.MustCompile(`^\s*[\w.-]+\s*=\s*([\w/][\w/.-]*(?: \w+)*)`)

// syntaxProblem turns an error of the TOML library into a problem with a line.
func syntaxProblem(name string, data []byte, err error) Problem {
	p := Problem{File: name, Line: 1, Message: strings.TrimPrefix(err.Error(), "toml: ")}
	if decode, ok := errors.AsType[*toml.DecodeError](err); ok {
		var column int
		p.Line, column = decode.Position()
		// The library would name the first byte of the character.
		if c := runeAt(data, p.Line, column); c >= utf8.RuneSelf && c != utf8.RuneError {
			p.Message = fmt.Sprintf("unexpected character %#U; replace no-break spaces and typographic quotes with their ASCII forms", c)
		} else if m := bareValue.FindSubmatch(lineAt(data, p.Line)); m != nil && toml.Unmarshal(m[0], new(any)) != nil {
			p.Message = fmt.Sprintf("invalid value %s; strings and durations must be quoted, and booleans are true or false", m[1])
		}
	}
	// The message can quote the document, but must remain one line.
	p.Message = api.OneLine(p.Message)
	return p
}

// lineAt returns a line, counted from 1.
func lineAt(data []byte, line int) (text []byte) {
	for range line {
		text, data, _ = bytes.Cut(data, []byte("\n"))
	}
	return text
}

// runeAt returns the character at a line and byte column, both counted from 1.
func runeAt(data []byte, line, column int) rune {
	text := lineAt(data, line)
	c, _ := utf8.DecodeRune(text[min(max(column-1, 0), len(text)):])
	return c
}

func sections() (names []string) {
	for _, s := range Sections {
		names = append(names, strings.TrimSuffix(s.Name, ".NAME"))
	}
	return slices.Sorted(slices.Values(names))
}

func (s Section) names() (names []string) {
	for _, k := range s.Keys {
		names = append(names, k.Name)
	}
	return names
}
