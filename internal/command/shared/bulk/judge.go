package bulk

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
)

// Place is where a guest runs.
type Place struct {
	Host string // "" for a guest that runs nowhere
	// Booted is set if it was started there, as by an automatic restart, and has not arrived by a migration.
	Booted bool
}

// HasMigrated reports whether a guest has made its move alive.
func HasMigrated(m Move, now Place) bool { return m.Planned() && now == Place{Host: m.To} }

// WhereNow finds each guest of a batch whose executor has failed, in the order of the moves.
func (k Batch) WhereNow(ctx context.Context, r *Run) ([]Place, error) {
	if len(r.Plan.Moves) == 0 {
		return nil, refuse.Undetermined("the result can be determined only on %s; check %s, then run 'virtlvm command resolve ID'",
			r.Executor, api.Advise("virtlvm host list"))
	}
	var places []Place
	for _, m := range r.Plan.Moves {
		answers := k.Lookup().Locate(ctx, locate.Query(m.Guest, m.UUID))
		if err := k.Lookup().CheckLocated(ctx, m.Guest, answers); err != nil {
			return nil, err
		}
		running := answers.Running()
		if len(running) > 1 {
			return nil, refuse.Undetermined("guest %s is still migrating", m.Guest)
		}
		host := cmp.Or(running...)
		booted := slices.ContainsFunc(answers.Copies, func(c lookup.Copy) bool { return c.Host == host && c.Booted })
		places = append(places, Place{host, booted})
	}
	return places, nil
}

// JudgeByHost returns a kind.Type.Judge that goes by the host of each guest.
func (k Batch) JudgeByHost(reached func(Move, Place) bool) func(context.Context, *Run) error {
	return func(ctx context.Context, r *Run) error {
		places, err := k.WhereNow(ctx, r)
		if err != nil {
			return err
		}
		left := unreached(r.Plan.Moves, places, reached)
		if len(left) > 0 {
			return kind.Failed("%s failed before these guests were %s: %s; repeat the command",
				r.Executor, k.Past, strings.Join(left, ", "))
		}
		return kind.Done("all guests were %s before %s failed", k.Past, r.Executor)
	}
}

// unreached names the guests that are not where the batch wants them.
func unreached(moves []Move, places []Place, reached func(Move, Place) bool) (left []string) {
	for i, m := range moves {
		now := places[i]
		if reached(m, now) {
			continue
		}
		if now.Booted && now.Host != m.From {
			left = append(left, m.Guest+" (started again on "+now.Host+")")
		} else {
			left = append(left, m.Guest)
		}
	}
	return left
}
