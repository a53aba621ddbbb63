package api

import (
	"regexp"
	"slices"
)

// MaxTags is the number of tags that a guest can have.
const MaxTags = 64

var validTag = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:=+-]{0,63}$`)

// CheckTags refuses text that cannot be the tag of a guest.
func CheckTags(tags ...string) error {
	for _, tag := range tags {
		if !validTag.MatchString(tag) {
			return Errorf(KindBadRequest, "invalid tag %q; use up to 64 letters, digits and underscores, and any of .:=+- after the first", tag)
		}
	}
	return nil
}

// SortedTags returns each tag once, in order.
func SortedTags(tags []string) []string { return slices.Compact(slices.Sorted(slices.Values(tags))) }
