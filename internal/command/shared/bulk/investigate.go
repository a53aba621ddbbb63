package bulk

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// WhereNow finds the host of each guest of a batch whose executor has failed; it is "" for a guest that runs nowhere.
func (k Batch) WhereNow(ctx context.Context, c command.Command) (moves []Move, hosts []string, err error) {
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
		hosts = append(hosts, cmp.Or(running...))
	}
	return p.Moves, hosts, nil
}

// InvestigateByHost judges a batch whose executor has failed by the host of each guest.
func (k Batch) InvestigateByHost(ctx context.Context, c command.Command, reached func(m Move, host string) bool) (command.Verdict, error) {
	moves, hosts, err := k.WhereNow(ctx, c)
	var left []string
	for i, m := range moves {
		if !reached(m, hosts[i]) {
			left = append(left, m.Guest)
		}
	}
	if len(left) > 0 {
		return deps.NotDone("%s failed before these guests were %s: %s; repeat the command", c.Executor, k.Past, strings.Join(left, ", ")), err
	}
	return deps.Done("all guests were %s before %s failed", k.Past, c.Executor), err
}
