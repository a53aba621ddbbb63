package model

import (
	"fmt"
	"strconv"
	"strings"
)

// RemovalTag returns the TagRemovedHost for a host, with sanlock's present generation for it. The lease itself is never rewritten.
func RemovalTag(host string, generation int64) string {
	return fmt.Sprintf("%s%s:%d", TagRemovedHost, host, generation)
}

// Removals returns those tags of a VG that mark a host as removed, and the highest generation in them, or -1.
func Removals(tags []string, host string) (found []string, generation int64) {
	generation = -1
	for _, tag := range tags {
		text, ok := strings.CutPrefix(tag, TagRemovedHost+host+":")
		if n, err := strconv.ParseInt(text, 10, 64); ok && err == nil {
			found, generation = append(found, tag), max(generation, n)
		}
	}
	return found, generation
}
