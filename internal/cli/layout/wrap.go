// Package layout fits text and tables to a terminal. It omits only the columns that are marked as optional. A width of 0 means unlimited.
package layout

import (
	"strings"
	"unicode"

	eastasian "golang.org/x/text/width"
)

// minText is the narrowest column into which text is wrapped beside a prefix or other columns.
const minText = 24

// Width returns the number of terminal cells that s occupies.
func Width(s string) int {
	n := 0
	for _, r := range s {
		switch kind := eastasian.LookupRune(r).Kind(); {
		case unicode.Is(unicode.Mn, r):
		case kind == eastasian.EastAsianWide, kind == eastasian.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// Pad appends spaces to s until it occupies width cells.
func Pad(s string, width int) string { return s + strings.Repeat(" ", max(width-Width(s), 0)) }

// Clip returns the longest prefix of s that fits, and at least one character.
func Clip(s string, width int) string {
	used := 0
	for i, r := range s {
		if used += Width(string(r)); width > 0 && used > width && i > 0 {
			return s[:i]
		}
	}
	return s
}

// Paragraph returns prefix and text, wrapped with a hanging indent and terminated by a newline.
func Paragraph(prefix, text string, width int) string {
	indent := Width(prefix)
	switch {
	case width == 0 || indent+Width(text) <= width:
		return strings.TrimRight(prefix+text, " ") + "\n"
	case width-indent < minText:
		return strings.Join(wrap(prefix+text, max(width-len(gap), 1)), "\n"+gap) + "\n"
	}
	return prefix + strings.Join(wrap(text, width-indent), "\n"+strings.Repeat(" ", indent)) + "\n"
}

// wrap breaks text at spaces, and inside a word only if that is longer than a line.
func wrap(text string, width int) []string {
	var lines []string
	for text != "" {
		line := Clip(text, width)
		if len(line) < len(text) {
			if space := strings.LastIndexByte(text[:len(line)+1], ' '); space > 0 {
				line = text[:space]
			}
		}
		lines = append(lines, strings.TrimRight(line, " "))
		text = strings.TrimLeft(text[len(line):], " ")
	}
	return lines
}
