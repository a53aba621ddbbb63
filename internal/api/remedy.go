package api

import (
	"fmt"
	"slices"
	"strings"
)

// Remedy is a command that a message advises. virtlvm has built it: a name or a program's output that looks like a command is
// never one.
type Remedy struct {
	Line string `json:"line"`           // for a shell, as the message has it between single quotes
	Host string `json:"host,omitempty"` // the host on which it must run, if that matters; only the line has the call of ssh
	// Argv is the program and its arguments, unquoted. It is absent if the line needs a shell.
	Argv []string `json:"argv,omitempty"`
	// Placeholders are the arguments that the user must replace, such as "HOST".
	Placeholders []string `json:"placeholders,omitempty"`
}

// String returns the command as a message has it. A message that is built from this string has no Remedy.
func (r Remedy) String() string { return "'" + r.Line + "'" }

// Text is a message, or a part of one, with the commands that it advises.
type Text struct {
	Message  string
	Remedies []Remedy
}

func (t Text) String() string { return t.Message }

// Textf is fmt.Sprintf, but keeps the remedies of each argument that is a Remedy, a Text or an error. Errorf and Warn use it.
func Textf(format string, args ...any) Text {
	message := fmt.Sprintf(format, args...)
	var remedies []Remedy
	for _, arg := range args {
		switch arg := arg.(type) {
		case Remedy:
			remedies = append(remedies, arg)
		case Text:
			remedies = append(remedies, arg.Remedies...)
		case error:
			remedies = append(remedies, remediesInTree(arg)...)
		}
	}
	return Text{message, RemediesIn(message, remedies)}
}

// RemediesOf returns the remedies that the message of an error advises. err may be nil.
func RemediesOf(err error) []Remedy { return Textf("%v", err).Remedies }

// RemediesIn returns those of the candidates that a message shows, each once. A remedy is never offered without its explanation.
func RemediesIn(message string, candidates ...[]Remedy) []Remedy {
	var shown []Remedy
	for _, r := range slices.Concat(candidates...) {
		isRepeated := slices.ContainsFunc(shown, func(earlier Remedy) bool { return earlier.Line == r.Line })
		if !isRepeated && strings.Contains(message, r.String()) {
			shown = append(shown, r)
		}
	}
	return shown
}

func remediesInTree(err error) []Remedy {
	switch err := err.(type) { //nolint:errorlint // this is the walk of the tree
	case *Error:
		if err == nil {
			return nil
		}
		return err.Remedies
	case interface{ Unwrap() error }:
		return remediesInTree(err.Unwrap())
	case interface{ Unwrap() []error }:
		var all []Remedy
		for _, joined := range err.Unwrap() {
			all = append(all, remediesInTree(joined)...)
		}
		return all
	}
	return nil
}
