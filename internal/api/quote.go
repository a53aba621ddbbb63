package api

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote quotes a name that has spaces, unprintable characters or characters that a shell interprets. A printable name can
// then be pasted into a command line.
func Quote(name string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsPrint(r) || unicode.IsSpace(r) || strings.ContainsRune("\"'`$\\&|;<>()*?[]{}#~", r)
	}
	if name != "" && utf8.ValidString(name) && !strings.ContainsFunc(name, isSpecial) {
		return name
	}
	return strings.NewReplacer("$", `\$`, "`", "\\`").Replace(strconv.Quote(name))
}

// DiskName returns GUEST:TARGET, the name that a disk keeps when its volume changes. It is quoted if necessary.
func DiskName(guest, target string) string { return Quote(guest + ":" + target) }
