// Package limit counts the parts of a document before a parser allocates memory for each of them. A limit on bytes alone lets a few
// MiB of empty parts take gigabytes. docs/reference/limits.md lists the limits.
package limit

import (
	"fmt"
	"io"
	"strings"
)

// Error says which limit a document exceeds.
type Error struct {
	Parts string // in the plural
	Max   int
}

// Error follows the name of the document.
func (e *Error) Error() string { return fmt.Sprintf("exceeds the limit of %d %s", e.Max, e.Parts) }

// Check returns an *Error if a count is above its limit.
func Check(count, most int, parts string) error {
	if count > most {
		return &Error{Parts: parts, Max: most}
	}
	return nil
}

// Lines limits the lines of a text.
func Lines(text string, most int) error {
	return Check(strings.Count(strings.TrimSuffix(text, "\n"), "\n")+1, most, "lines")
}

// XML limits the elements and attributes of a document. It also counts comments, and whatever looks like markup within them, so
// that no difference from a parser can hide a part.
func XML[Text string | []byte](doc Text, maxElements, maxAttributes int) error {
	var elements, attributes int
	var previous byte // without white space
	for i := range len(doc) {
		c := doc[i]
		switch {
		case c <= ' ':
			continue
		case previous == '<' && c != '/':
			elements++
		case previous == '=' && (c == '"' || c == '\''):
			attributes++
		}
		previous = c
	}
	if err := Check(elements, maxElements, "XML elements"); err != nil {
		return err
	}
	return Check(attributes, maxAttributes, "XML attributes")
}

// maxJSONValues exceeds what a request or manifest of 1 MiB can usefully contain.
const maxJSONValues = 100_000

// JSON limits the values in the arrays and objects of a document.
func JSON(doc []byte) error { return new(jsonCounter).count(doc) }

// JSONReader applies JSON to a stream.
func JSONReader(r io.Reader) io.Reader { return &jsonCounter{from: r} }

type jsonCounter struct {
	from              io.Reader
	values            int
	inString, escaped bool
}

func (j *jsonCounter) Read(p []byte) (int, error) {
	n, err := j.from.Read(p)
	if exceeded := j.count(p[:n]); exceeded != nil {
		return 0, exceeded
	}
	return n, err
}

func (j *jsonCounter) count(data []byte) error {
	for _, c := range data {
		switch {
		case j.escaped:
			j.escaped = false
		case c == '"':
			j.inString = !j.inString
		case j.inString:
			j.escaped = c == '\\'
		case c == ',', c == '[', c == '{':
			j.values++
		}
	}
	return Check(j.values, maxJSONValues, "JSON values")
}
