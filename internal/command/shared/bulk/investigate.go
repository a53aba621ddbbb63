package bulk

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// Place is where a guest runs.
type Place struct {
	Host string // "" for a guest that runs nowhere
	// Booted is set if it was started there, as by an automatic restart, and has not arrived by a migration.
	Booted bool
}

// HasMigrated reports whether a guest has made its move alive.
func HasMigrated(m Move, now Place) bool { return m.Planned() && now == Place{Host: m.To} }

// WhereNow finds each guest of a batch whose executor has failed.
func (k Batch) WhereNow(ctx context.Context, c command.Command) (moves []Move, places []Place, err error) {
	var p Plan
	if len(c.Plan) == 0 || deps.DecodePlan(c, &p) != nil || len(p.Moves) == 0 {
		return nil, nil, deps.Undetermined("the result can be determined only on %s; "+
			"check 'virtlvm host list', then run 'virtlvm command resolve ID'", c.Executor)
	}
	for _, m := range p.Moves {
		w := k.Lookup().Locate(ctx, locate.Query(m.Guest, m.UUID))
		if err := k.Lookup().CheckLocated(ctx, m.Guest, w); err != nil {
			return nil, nil, err
		}
		running := w.Running()
		if len(running) > 1 {
			return nil, nil, deps.Undetermined("guest %s is still migrating", m.Guest)
		}
		host := cmp.Or(running...)
		booted := slices.ContainsFunc(w.Copies, func(c lookup.Copy) bool { return c.Host == host && c.Booted })
		places = append(places, Place{host, booted})
	}
	return p.Moves, places, nil
}

// InvestigateByHost judges a batch whose executor has failed by the host of each guest.
func (k Batch) InvestigateByHost(ctx context.Context, c command.Command, reached func(Move, Place) bool) (command.Verdict, error) {
	moves, places, err := k.WhereNow(ctx, c)
	var left []string
	for i, m := range moves {
		switch now := places[i]; {
		case reached(m, now):
		case now.Booted && now.Host != m.From:
			left = append(left, m.Guest+" (started again on "+now.Host+")")
		default:
			left = append(left, m.Guest)
		}
	}
	if len(left) > 0 {
		return deps.NotDone("%s failed before these guests were %s: %s; repeat the command", c.Executor, k.Past, strings.Join(left, ", ")), err
	}
	return deps.Done("all guests were %s before %s failed", k.Past, c.Executor), err
}
