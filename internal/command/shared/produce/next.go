package produce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// runNext runs the commands that follow a success, and adds their results to its verdict.
func (k sequence[A, P]) runNext(ctx context.Context, c command.Command, v command.Verdict, p Product) (command.Verdict, error) {
	earlier := map[string]int{}
	for i, req := range slices.Concat(p.Optional, p.Next) {
		key := "command " + c.Key + " " + req.Kind + strings.Repeat(" again", earlier[req.Kind])
		earlier[req.Kind]++
		switch child, err := k.Commands().Children(c).Follow(ctx, c, key, req); {
		case ctx.Err() != nil:
			return command.Verdict{}, ctx.Err()
		case child.Status == command.ChildRunning:
			return command.Verdict{Outcome: command.NotYet, Reason: fmt.Sprintf("command %d (%s) has not finished", child.ID, req.Kind), Running: true}, nil
		case i < len(p.Optional) && child.Status != command.ChildDone:
			api.Warn(ctx, api.WarnProtection, "", "%s failed: %v", req.Kind, cmp.Or(err, errors.New(child.Result())))
		case err != nil:
			return deps.NotDone("%s; the guest remains, but %s failed: %v", v.Reason, req.Kind, err), nil
		case child.Status != command.ChildDone:
			return deps.NotDone("%s; the guest remains, but %s failed: %s", v.Reason, req.Kind, child.Result()), nil
		default:
			v.Reason += "; " + child.Result()
		}
	}
	return v, nil
}
