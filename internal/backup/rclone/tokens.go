package rclone

import (
	"maps"
	"slices"
	"strings"
)

// tokenKey is the setting that rclone rewrites when it refreshes an OAuth token.
const tokenKey = "token"

// WithTokens lists the remotes that have an OAuth token.
func (c Config) WithTokens() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(name string) bool { return c[name][tokenKey] == "" })
}

// KeepTokens returns the configuration next with the tokens that rclone has refreshed in file, which began as previous. A
// token that next replaces is not kept.
func KeepTokens(next, previous, file string) string {
	before, err := ParseConfig(previous)
	if err != nil {
		return next
	}
	refreshed, err := ParseConfig(file)
	if err != nil {
		return next
	}
	var result strings.Builder
	var remote string
	for line := range strings.Lines(next) {
		if name := sectionLine.FindStringSubmatch(strings.Trim(line, "\ufeff \t\r\n")); name != nil {
			remote = name[1]
		}
		key, value, _ := strings.Cut(line, "=")
		unchanged := strings.TrimSpace(key) == tokenKey && strings.TrimSpace(value) == before[remote][tokenKey]
		if token := refreshed[remote][tokenKey]; unchanged && token != "" {
			line = tokenKey + " = " + token + "\n"
		}
		result.WriteString(line)
	}
	return result.String()
}
