package api

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxTags is the number of tags that a guest can have.
const MaxTags = 128

// validTag uses no regular expression, because the hook links this package.
func validTag(tag string) bool {
	const longest = 64
	for i, r := range tag {
		if !unicode.IsLetter(r) && !unicode.IsNumber(r) && r != '_' && (i == 0 || !strings.ContainsRune(".:=+-", r)) {
			return false
		}
	}
	return tag != "" && utf8.RuneCountInString(tag) <= longest
}

// CheckTags refuses text that cannot be the tag of a guest.
func CheckTags(tags ...string) error {
	for _, tag := range tags {
		if !validTag(tag) {
			return Errorf(KindBadRequest, "invalid tag %q; use up to 64 letters, digits and underscores, and any of .:=+- after the first", tag)
		}
	}
	return nil
}

// SortedSet returns each name once, in order.
func SortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
