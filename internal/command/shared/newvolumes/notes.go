package newvolumes

import (
	"slices"

	"virtlvm/internal/command/kind"
)

// Notes are the clauses of a result that hold only if the command succeeds.
type Notes []note

type note struct {
	format string
	args   []any
	// isSuffix is set if the note continues the one before it.
	isSuffix bool
}

// Add adds a clause, as kind.Attempt.Note does.
func (n *Notes) Add(format string, args ...any) { *n = append(*n, note{format: format, args: args}) }

// Continue adds a text that begins with its own punctuation, such as the note of a stored plan. It may be empty.
func (n *Notes) Continue(text string) {
	*n = append(*n, note{format: "%s", args: []any{text}, isSuffix: true})
}

// announce adds the notes of a success to the result, and returns the summary that precedes them.
func (p Product) announce(a *kind.Attempt) (summary note) {
	clauses := Notes{{format: "%s", args: []any{p.Success}}}
	for _, next := range p.Notes {
		if !next.isSuffix {
			clauses = append(clauses, next)
			continue
		}
		last := &clauses[len(clauses)-1]
		last.format += next.format
		last.args = slices.Concat(last.args, next.args)
	}

	for _, clause := range clauses[1:] {
		a.Note(clause.format, clause.args...)
	}
	return clauses[0]
}

// done ends a command as a success.
func (p Product) done(a *kind.Attempt) error {
	summary := p.announce(a)
	return kind.Done(summary.format, summary.args...)
}

// failed ends a command as a failure.
func (p Product) failed(reason string) error { return kind.Failed("cannot %s: %s", p.Action, reason) }
