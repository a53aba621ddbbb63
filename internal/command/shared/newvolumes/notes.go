package newvolumes

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/kind"
)

// Notes are the clauses of a result that hold only if the command succeeds.
type Notes []api.Text

// Add adds a clause, as kind.Attempt.Note does.
func (n *Notes) Add(format string, args ...any) { *n = append(*n, api.Textf(format, args...)) }

// done ends a command as a success.
func (p Product) done(a *kind.Attempt) error {
	a.NoteAll(p.Notes)
	return kind.Done("%s", p.Success)
}

// failed ends a command as a failure.
func (p Product) failed(format string, args ...any) error {
	return kind.Failed("cannot %s: %s", p.Action, api.Textf(format, args...))
}
