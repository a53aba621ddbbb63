package volume

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
)

// An Excuse decides whether a volume may be destroyed although some live hosts have not said whether their guests use it. silent has
// the error of each. With an error, the volume must wait. Package cluster/silence has the rule.
type Excuse func(ctx context.Context, v model.Volume, silent map[string]error) (Ruling, error)

// Ruling is the result of an Excuse. The zero value lets the command go on.
type Ruling struct {
	// Needed completes the sentence "VOLUME ..." if it must stay.
	Needed string
	// Locked is set if the Excuse has just acquired locks, so that what was read before is stale.
	Locked bool
}

type excuseKey struct{}

// WithExcuse returns a context in which the searches for the dependents of a volume consult an Excuse. In any other context, a
// search is incomplete without the answer of each live host.
func WithExcuse(ctx context.Context, excuse Excuse) context.Context {
	return context.WithValue(ctx, excuseKey{}, excuse)
}

// unanswered is the cause of an incomplete search that lacks nothing but the answers of other hosts.
type unanswered struct{ hosts map[string]error }

func (*unanswered) Error() string { return "a host has not answered" }

// rule consults the Excuse of a context about an incomplete search. Without one, it returns that error.
func rule(ctx context.Context, v model.Volume, incomplete error) (Ruling, error) {
	excuse, hasExcuse := ctx.Value(excuseKey{}).(Excuse)
	silence, isSilence := errors.AsType[*unanswered](incomplete)
	if !hasExcuse || !isSilence {
		return Ruling{}, incomplete
	}
	return excuse(ctx, v, silence.hosts)
}

// excused runs a search, and replaces its Incomplete with the ruling of the context's Excuse.
func excused(ctx context.Context, search func() storage.Volume) (_ storage.Volume, allAnswered bool) {
	found := search()
	if found.Incomplete == nil {
		return found, true
	}
	ruling, err := rule(ctx, found.Volume, found.Incomplete)
	if err == nil && ruling.Locked {
		found = search()
		ruling, err = rule(ctx, found.Volume, found.Incomplete)
	}

	found.Incomplete = err
	if err == nil && ruling.Needed != "" {
		found.Incomplete = api.NewError(api.KindInUse, found.Name()+" "+ruling.Needed)
	}
	return found, false
}
