// Package summary derives display texts from the responses of the API. The daemon serves them.
package summary

import "strings"

// Join returns the text of a result that consists of these statements.
func Join(lines []string) string { return strings.Join(lines, "; ") }

// Lines returns the statements of a result: the recorded ones if they make up its text, and otherwise the whole text as one.
// Release 0.6.0 records none.
func Lines(result string, recorded []string) []string {
	if result == "" {
		return nil
	}
	if Join(recorded) == result {
		return recorded
	}
	return []string{result}
}
