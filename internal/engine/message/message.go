// Package message formats untrusted or lengthy text for errors, logs and the journal.
package message

import (
	"fmt"
	"regexp"
	"strings"

	"virtlvm/internal/api"
)

// Quote is api.Quote.
func Quote(name string) string { return api.Quote(name) }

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

// Restore advises the restore of a guest. Without its directory, that is refused while a host may know a later backup.
func Restore(guest string) api.Text {
	return api.Textf("%s (while a host is down, add --dir DIR)", api.Advise("virtlvm backup restore %s", guest))
}
