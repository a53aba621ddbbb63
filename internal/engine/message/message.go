// Package message formats untrusted or lengthy text for errors, logs and the journal.
package message

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote quotes a guest name unless it reads as a single word.
func Quote(name string) string {
	special := func(r rune) bool { return !unicode.IsPrint(r) || unicode.IsSpace(r) || r == '"' || r == '\'' }
	if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, special) {
		return strconv.Quote(name)
	}
	return name
}

// Clip sanitizes program output and truncates it to keep the journal small.
func Clip(s string) string {
	const limit = 4096
	s = strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "?")
	if len(s) <= limit {
		return s
	}
	return fmt.Sprintf("%s... (%d bytes)", s[:limit], len(s))
}

// List joins the first names and counts the rest.
func List(names []string) string {
	const limit = 5
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

var hookFailure = regexp.MustCompile(`(?s)^.*?Hook script execution failed: .*?Child process \(.*?\) unexpected exit status \d+: (?:virtlvm: )?`)

// HookCause removes what libvirt puts before the message of a hook that has refused an operation.
func HookCause(s string) string { return hookFailure.ReplaceAllString(s, "") }
