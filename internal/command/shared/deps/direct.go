package deps

import (
	"context"

	"virtlvm/internal/command"
)

// Direct adapts a DirectCommand to the command framework, and keeps it from doing its work late. A command that is
// cancelled, or whose host has restarted, may have been reported as failed, and the administrator may have repeated or
// reversed it since. Investigate then judges it in place of Finish, so it must also work on the executor.
func Direct[A, P any](c concludingCommand[A, P]) command.Kind { return Stepwise(timely[A, P]{c}) }

// Stepwise is Direct for a command that has steps to finish or undo after an interruption, or that Investigate cannot judge.
// Its Finish is always called, and must itself begin no work if c.Cancelled or c.Rebooted is set.
func Stepwise[A, P any](c DirectCommand[A, P]) command.Kind { return Typed(jobless[A, P]{c}) }

// jobless is the Command for a DirectCommand.
type jobless[A, P any] struct{ DirectCommand[A, P] }

func (jobless[A, P]) Start(context.Context, command.Command, P) error { return nil }
func (jobless[A, P]) Cancel(context.Context, command.Command) error   { return nil }

func (jobless[A, P]) Status(context.Context, command.Command, P) (command.Status, error) {
	return command.Status{Where: command.Ended}, nil
}

// concludingCommand is a DirectCommand that embeds Deps.
type concludingCommand[A, P any] interface {
	DirectCommand[A, P]
	Conclude(ctx context.Context, key string, v command.Verdict) (command.Verdict, error)
}

// timely calls the Finish of a command only while its work is still expected.
type timely[A, P any] struct{ concludingCommand[A, P] }

func (t timely[A, P]) Finish(ctx context.Context, c command.Command, p P, s command.Status) (command.Verdict, error) {
	if c.Rebooted {
		return t.finishRebooted(ctx, c)
	}
	if c.Cancelled != "" {
		return t.finishCancelled(ctx, c, p, s)
	}
	return t.concludingCommand.Finish(ctx, c, p, s)
}

// finishRebooted changes nothing. Even the steps after the commit point could undo what other hosts have done since.
func (t timely[A, P]) finishRebooted(ctx context.Context, c command.Command) (command.Verdict, error) {
	verdict, err := t.Investigate(ctx, c)
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	return t.Conclude(ctx, c.Key, verdict)
}

// finishCancelled completes a command only if it has taken effect. A cancellation ends it even if that is unknown.
func (t timely[A, P]) finishCancelled(ctx context.Context, c command.Command, p P, s command.Status) (command.Verdict, error) {
	verdict, err := t.Investigate(ctx, c)
	if ctx.Err() != nil {
		return command.Verdict{}, ctx.Err()
	}
	if err != nil {
		return t.Conclude(ctx, c.Key, NotDone("%s; it may have taken effect before: %v", c.Cancellation(), err))
	}
	if verdict.Outcome == command.Done {
		return t.concludingCommand.Finish(ctx, c, p, s)
	}
	return t.Conclude(ctx, c.Key, NotDone("%s; any steps that it had completed remain", c.Cancellation()))
}
