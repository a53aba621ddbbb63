package kind

import (
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// outcome is what Work.Finish and Type.Judge return to end an attempt. It is an error so that it passes through helpers, as
// fs.SkipDir does. Any other error means that the attempt is repeated, and nil a success whose result consists of the notes.
type outcome struct{ verdict command.Verdict }

func (o outcome) Error() string { return o.verdict.Reason }

// Done ends a command as a success. Like Failed and Attempt.Note, it keeps the remedies among its arguments; see api.Textf.
func Done(format string, args ...any) error {
	text := api.Textf(format, args...)
	return outcome{command.Verdict{Outcome: command.Done, Reason: text.Message, Remedies: text.Remedies}}
}

// Failed ends a command as a failure, without a retry. For an error of the work, use Attempt.Fail.
func Failed(format string, args ...any) error {
	return outcome{command.Failure(format, args...)}
}

// WithNotes adds statements to what Done or Failed has returned, and ignores empty ones. They precede those of Attempt.Note, and
// apply only to this outcome.
func WithNotes(ended error, notes ...api.Text) error {
	verdict, err := verdictOf(ended)
	if err != nil || verdict.Outcome == command.NotYet {
		return ended
	}
	for _, note := range notes {
		if verdict.Outcome == command.NotDone {
			note = command.OneLine(note)
		}
		if note.Message != "" {
			verdict = verdict.WithNote(note)
		}
	}
	return outcome{verdict}
}

// DoneWith is Done for a result that consists of statements, such as those of a sub-command.
func DoneWith(statements ...api.Text) error { return WithNotes(nil, statements...) }

// FailedWith is Failed for a reason that consists of statements.
func FailedWith(statements ...api.Text) error { return WithNotes(Failed(""), statements...) }

// StatementsOf returns those of an outcome, for a command that combines several. A mere error has none.
func StatementsOf(ended error) []api.Text {
	final, _ := errors.AsType[outcome](ended)
	return final.verdict.Statements()
}

// Undecided says that the outcome is not known yet. The attempt is repeated after growing pauses.
func Undecided(format string, args ...any) error {
	return outcome{command.Verdict{Outcome: command.NotYet, Reason: api.OneLine(fmt.Sprintf(format, args...))}}
}

// Waiting says that the command proceeds without a fault, for as long as that takes.
func Waiting(format string, args ...any) error {
	return outcome{command.Verdict{Outcome: command.NotYet, Reason: api.OneLine(fmt.Sprintf(format, args...)), Running: true}}
}

// NeverAcknowledged is the outcome if an unavailable executor may have accepted a command that left no evidence.
func NeverAcknowledged(c command.Command, evidence string) error {
	return Undecided("%s did not acknowledge the command, and the result cannot be determined from this host; "+
		"check %s, then run 'virtlvm command resolve ID'", c.Executor, evidence)
}

// OutcomeOf returns what the return value of Work.Finish or Type.Judge means. That of a mere error is command.NotYet.
func OutcomeOf(returned error) command.Outcome {
	verdict, err := verdictOf(returned)
	if err != nil {
		return command.NotYet
	}
	return verdict.Outcome
}

func verdictOf(returned error) (command.Verdict, error) {
	if returned == nil {
		return command.Verdict{Outcome: command.Done}, nil
	}
	if ended, isOutcome := errors.AsType[outcome](returned); isOutcome {
		return ended.verdict, nil
	}
	return command.Verdict{}, returned
}
