package holders

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/san/lease"
)

// canonicalName returns the name under which a VG knows a host. It tries the exact name, then any letter case, then the
// name with or without a domain. An unknown or ambiguous name is returned unchanged, for the caller to refuse.
func canonicalName(hosts map[int]lease.Host, name string) string {
	for _, same := range []func(a, b string) bool{strings.EqualFold, sameWithoutDomain} {
		matches := map[string]bool{}
		for _, h := range hosts {
			if h.Name != "" && same(h.Name, name) {
				matches[h.Name] = true
			}
		}
		if len(matches) == 1 {
			return slices.Collect(maps.Keys(matches))[0]
		}
		if len(matches) > 1 {
			break
		}
	}
	return name
}

// sameWithoutDomain reports whether one name is the first label of the other. Names in different domains never match.
func sameWithoutDomain(a, b string) bool {
	shortA, _, _ := strings.Cut(a, ".")
	shortB, _, _ := strings.Cut(b, ".")
	return strings.EqualFold(shortA, b) || strings.EqualFold(a, shortB)
}
