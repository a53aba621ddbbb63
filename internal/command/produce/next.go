package produce

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// runNext runs the commands that follow a success, and adds their results to its verdict.
func (k sequence[A, P]) runNext(ctx context.Context, c command.Command, v command.Verdict, next []api.CommandRequest) (command.Verdict, error) {
	for _, req := range next {
		switch child, err := k.follow(ctx, c, req); {
		case ctx.Err() != nil:
			return command.Verdict{}, ctx.Err()
		case child.Status == command.ChildRunning:
			return command.Verdict{Outcome: command.NotYet, Reason: fmt.Sprintf("command %d (%s) has not finished", child.ID, req.Kind), Running: true}, nil
		case err != nil:
			return deps.NotDone("%s; the guest remains, but %s failed: %v", v.Reason, req.Kind, err), nil
		case child.Status == command.ChildAbsent:
			return deps.NotDone("%s; the guest remains, but %s was not run", v.Reason, req.Kind), nil
		case child.Status != command.ChildDone:
			return deps.NotDone("%s; the guest remains, but %s failed: %s", v.Reason, req.Kind, child.Result()), nil
		default:
			v.Reason += "; " + child.Result()
		}
	}
	return v, nil
}

// follow submits a sub-command or passes on a cancellation, and waits for up to a minute.
func (k sequence[A, P]) follow(ctx context.Context, c command.Command, req api.CommandRequest) (child command.Child, err error) {
	children, key := k.Commands().Children(c), "command "+c.Key+" "+req.Kind
	if c.Cancelled == "" {
		child, err = children.Ensure(ctx, key, req)
	} else if child, err = children.Find(ctx, key); err == nil {
		err = children.Cancel(ctx, child)
	}
	if err != nil {
		return child, err
	}
	defer api.WaitingFor(ctx, fmt.Sprintf("command %d (%s)", child.ID, child.Kind))()
	return children.Await(ctx, child, time.Minute)
}
