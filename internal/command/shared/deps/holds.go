package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// ReleaseHolds releases a command's holds. The note names open volumes, which the engine deactivates later.
func ReleaseHolds(ctx context.Context, e Engine, key string) (note string, again error) {
	err := e.ReleaseHolds(ctx, key)
	if api.KindOf(err) == api.KindInUse {
		return "; " + err.Error(), nil
	}
	return "", err
}

// Conclude releases the command's holds and returns its verdict.
func (d Deps) Conclude(ctx context.Context, key string, v command.Verdict) (command.Verdict, error) {
	note, err := ReleaseHolds(ctx, d.Engine, key)
	if err != nil {
		return command.Verdict{}, err
	}
	v.Reason += note
	return v, nil
}
