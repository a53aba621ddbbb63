package command

import (
	"strings"

	"virtlvm/internal/api"
)

// Statements returns lines as texts, each with those of the remedies that it shows.
func Statements(lines []string, remedies ...api.Remedy) []api.Text {
	texts := make([]api.Text, len(lines))
	for i, line := range lines {
		texts[i] = api.Text{Message: line, Remedies: api.RemediesIn(line, remedies)}
	}
	return texts
}

// JoinTexts is strings.Join, but keeps the remedies.
func JoinTexts(texts []api.Text, separator string) api.Text {
	var messages []string
	var remedies []api.Remedy
	for _, text := range texts {
		messages = append(messages, text.Message)
		remedies = append(remedies, text.Remedies...)
	}
	joined := strings.Join(messages, separator)
	return api.Text{Message: joined, Remedies: api.RemediesIn(joined, remedies)}
}

// OneLine is api.OneLine, but keeps the remedies.
func OneLine(text api.Text) api.Text {
	line := api.OneLine(text.Message)
	return api.Text{Message: line, Remedies: api.RemediesIn(line, text.Remedies)}
}

// ErrorOf is errors.New, but keeps the remedies.
func ErrorOf(text api.Text) error { return api.Errorf(api.KindInternal, "%s", text) }

// WrapError is api.WrapError for a message with remedies of its own.
func WrapError(kind api.Kind, text api.Text, cause error) error {
	wrapped := api.WrapError(kind, text.Message, cause)
	wrapped.Remedies = api.RemediesIn(text.Message, text.Remedies, wrapped.Remedies)
	return wrapped
}

// Continuation returns notes in the form in which plans store them and peers send them: each begins with the separator, because
// release 0.6.0 appends them to a result as they are.
func Continuation(notes ...api.Text) string {
	var continuation strings.Builder
	for _, note := range notes {
		if note.Message != "" {
			continuation.WriteString("; " + note.Message)
		}
	}
	return continuation.String()
}

// NoteOf returns a Continuation as one note. That form has no remedies, so the caller names those that it may show.
func NoteOf(continuation string, remedies ...api.Remedy) api.Text {
	note := strings.TrimPrefix(continuation, "; ")
	return api.Text{Message: note, Remedies: api.RemediesIn(note, remedies)}
}
