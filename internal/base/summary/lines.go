// Package summary derives display texts from the responses of the API. The daemon serves them.
package summary

import (
	"regexp"
	"strings"
)

// clause matches the text up to a semicolon outside of double quotes and parentheses.
var clause = regexp.MustCompile(`(?:"(?:\\.|[^"\\])*"|\([^()]*\)|;\S|[^;])+`)

// Lines splits a result into its statements.
func Lines(result string) (lines []string) {
	for _, line := range clause.FindAllString(result, -1) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}
