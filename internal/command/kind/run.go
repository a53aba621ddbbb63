package kind

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
)

// Run is one call of a type's work, with the decoded plan. Nothing in it survives the call.
type Run[P any] struct {
	*Attempt
	Plan P

	judge func(context.Context, *Run[P]) error
}

// Attempt is the part of a Run that does not depend on the type.
type Attempt struct {
	command.Command
	// Status is what Work.Status has just returned. It is set for Work.Finish and Work.WhileRunning.
	Status command.Status
	// IsPlanned is false if the executor never replied; see Type.Unplanned.
	IsPlanned bool

	holds       Holds
	action      func() string
	notes       []api.Text
	result      any
	isCommitted bool
	isReleased  bool
}

// Owner returns the owner of the command's holds.
func (a *Attempt) Owner() activation.Owner { return activation.Owner{Key: a.Key} }

// Note adds a clause to the result, whether the command succeeds or fails. It ignores an empty one.
func (a *Attempt) Note(format string, args ...any) {
	note := api.Textf(format, args...)
	if note.Message != "" {
		a.notes = append(a.notes, note)
	}
}

// NoteAll is Note for each of several statements.
func (a *Attempt) NoteAll(notes []api.Text) {
	for _, note := range notes {
		a.Note("%s", note)
	}
}

// SetResult replaces Type.Result, for work that knows more than the plan. A failure keeps it too.
func (a *Attempt) SetResult(result any) { a.result = result }

// Committed says that the commit point has been passed, so that a cancellation no longer ends the retries. It is not stored:
// each attempt must derive it from the storage.
func (a *Attempt) Committed() { a.isCommitted = true }

// Retries is the retry rule. An error is retried if it leaves the outcome open or is due to an unreachable daemon, until the
// command is cancelled before its commit point. While this daemon stops, every error is left to the next one.
func (a *Attempt) Retries(ctx context.Context, err error) bool {
	if err == nil {
		return false
	}
	if ctx.Err() != nil {
		return true
	}
	isWanted := a.Cancelled == "" || a.isCommitted
	return isWanted && IsTransient(ctx, err)
}

// Fail applies the retry rule to the error of the work, and otherwise fails the command with "cannot ACTION: error".
func (a *Attempt) Fail(ctx context.Context, err error) error {
	if a.Retries(ctx, err) {
		return err
	}
	return Failed("cannot %s: %v", a.action(), err)
}

// Release releases the command's holds. That happens by itself at the end, so work calls it only before a step that needs them
// to be gone, such as a sub-command. A note names the volumes that are still open; the engine deactivates them later.
func (a *Attempt) Release(ctx context.Context) error {
	if a.isReleased {
		return nil
	}
	err := a.holds.ReleaseHolds(ctx, a.Key)
	if api.KindOf(err) == api.KindInUse {
		a.Note("%v", err)
	} else if err != nil {
		return err
	}
	a.isReleased = true
	return nil
}

// IsTransient reports whether an error leaves the outcome open or is due to an unreachable daemon.
func IsTransient(ctx context.Context, err error) bool {
	return IsOutcomeOpen(ctx, err) || api.KindOf(err) == api.KindUnreachable
}

// IsOutcomeOpen reports whether the call that has returned an error may still have taken effect.
func IsOutcomeOpen(ctx context.Context, err error) bool {
	if err == nil {
		return false
	}
	cause := api.KindOf(err)
	return ctx.Err() != nil || cause == api.KindUnknown || cause == api.KindStuck
}
