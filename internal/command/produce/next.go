package produce

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// Request returns the request for a command that another one submits.
func Request(kind string, args any) api.CommandRequest {
	doc, _ := json.Marshal(args) // plain data
	return api.CommandRequest{Kind: kind, Args: doc}
}

// runNext runs the commands that follow a success, and adds their results to its verdict. An idempotency key ties each
// to this command, so that it is submitted only once.
func (k sequence[A, P]) runNext(ctx context.Context, c command.Command, v command.Verdict, next []api.CommandRequest) (command.Verdict, error) {
	for _, req := range next {
		req.IdempotencyKey = "command " + c.Key + " " + req.Kind
		child, err := k.Commands().Request(ctx, req, fmt.Sprintf("%s, %s %d", c.Cause, c.Kind, c.ID))
		if err == nil {
			child, err = k.await(ctx, child)
		}
		switch {
		case ctx.Err() != nil:
			return command.Verdict{}, ctx.Err()
		case err != nil:
			return deps.NotDone("%s; the guest remains, but %s failed: %v", v.Reason, req.Kind, err), nil
		case !model.CommandState(child.State).Final():
			return deps.NotYet("command %d (%s) has not finished", child.ID, req.Kind), nil
		case child.Error != "":
			return deps.NotDone("%s; the guest remains, but %s failed: %s", v.Reason, req.Kind, child.Error), nil
		}
		v.Reason += "; " + child.Outcome
	}
	return v, nil
}

// await returns a command when it has ended, or after a minute.
func (k sequence[A, P]) await(ctx context.Context, child api.Command) (api.Command, error) {
	defer api.WaitingFor(ctx, fmt.Sprintf("command %d (%s)", child.ID, child.Kind))()
	within, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	k.Commands().AwaitEnd(within, child.ID)
	return k.Commands().View(ctx, child.ID, false)
}
