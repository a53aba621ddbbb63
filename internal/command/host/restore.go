package host

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/engine/env"
)

// restore implements host.restore on the host that returns to service.
type restore struct{ bulk.Batch }

// Reasons for which a guest does not return, and which are not failures.
const (
	notRunning   = "it is no longer running"
	keptApart    = "it would share the host with its keep-apart group"
	keptTogether = "it would leave its keep-together group"
)

func isExcuse(reason string) bool {
	return reason == notRunning || reason == keptApart || reason == keptTogether
}

func (restore) Place(_ context.Context, a api.HostRestoreArgs) (string, error) {
	return placeOn(a.Host)
}

func (k restore) Plan(ctx context.Context, a api.HostRestoreArgs) (command.Plan, error) {
	p, err := k.NewPlan(ctx, a.Host, a.Parallel, a.MigrationOptions)
	if err != nil {
		return command.Plan{}, err
	}
	local := k.Placement()
	mark, err := local.Mark.Read()
	if err != nil {
		return command.Plan{}, deps.Unsupported("%v", err)
	}
	moves := make([]bulk.Move, len(mark.Guests))
	layout := k.Members(ctx)
	env.Do(env.Few, len(moves), func(i int) {
		g, m := mark.Guests[i], &moves[i]
		m.Guest, m.UUID = g.Name, g.UUID
		if err := k.planReturn(ctx, p, g, m, k.Rules(g.UUID, layout)); err != nil {
			m.To, m.Reason = "", api.OneLine(err.Error())
		}
	})
	p.Moves = slices.DeleteFunc(moves, func(m bulk.Move) bool { return m.From == k.Host })
	k.checkFit(ctx, p.Moves, layout)
	k.keepTogether(p.Moves, layout)
	k.WarnOfUnprotected(ctx, p, ha.Change{Restored: k.Host})
	return p.CommandPlan()
}

// planReturn finds a guest and has its current host check the migration.
func (k restore) planReturn(ctx context.Context, p bulk.Plan, g placement.Moved, m *bulk.Move, inForce placement.Rules) error {
	w := k.Lookup().Locate(ctx, locate.Query(g.Name, g.UUID))
	running := w.Running()
	if len(running) == 0 {
		if err := k.Lookup().CheckLocated(ctx, g.Name, w); err != nil {
			return err
		}
		return errors.New(notRunning)
	}
	if len(running) > 1 {
		return errors.New("it is migrating between " + strings.Join(running, " and "))
	}
	if m.From, m.To, m.Reason = running[0], k.Host, "it ran here before the drain"; m.From == k.Host {
		return nil
	}
	m.With = inForce.MateNames()
	m.Persistent = slices.Contains(w.Defined(), m.From)
	if m.Undefine = m.Persistent && g.Temporary && g.To == m.From && !k.Registered(g.UUID); m.Undefine && k.Preview(ctx, p, *m) == nil {
		return nil
	}
	m.Undefine = false // it would lose checkpoints, for example
	return k.Preview(ctx, p, *m)
}

// checkFit keeps away the guests that their rules exclude from this host, or for which it lacks memory or anything else.
func (k restore) checkFit(ctx context.Context, moves []bulk.Move, layout func() placement.Layout) {
	var checked []*bulk.Move
	var asked []placement.Guest
	for i, m := range moves {
		inForce := k.Rules(m.UUID, layout)
		switch here := inForce.Judge(k.Host); {
		case m.To == "":
		case here.Forbidden:
			moves[i].To, moves[i].Reason = "", k.Host+" is not one of its allowed hosts"
		case len(here.Beside) > len(inForce.Judge(m.From).Beside):
			moves[i].To, moves[i].Reason = "", keptApart
		default:
			inForce.Put(k.Host)
			live, unknown := k.Examine(ctx, m.From, m.Guest) // if that host does not answer, the definition here must do
			if _, err := os.Stat(k.Local().Path(m.Guest)); err == nil || unknown == nil {
				live.Name = m.Guest
				checked, asked = append(checked, &moves[i]), append(asked, live.Guest)
			}
		}
	}
	local := k.Placement()
	local.Mark = "" // as if restored
	promised := map[placement.Pool]int64{}
	for i, fit := range local.Evaluate(ctx, asked...) {
		if against := fit.Against(promised[fit.Pool()]); against != "" {
			checked[i].To, checked[i].Reason = "", against
			k.Rules(checked[i].UUID, layout).Put(checked[i].From)
			continue
		}
		checked[i].SetSize(fit.Resident())
		promised[fit.Pool()] += fit.Memory
	}
}

// keepTogether leaves a guest where it is if a member of its keep-together group stays there. The layout has the planned moves.
func (k restore) keepTogether(moves []bulk.Move, layout func() placement.Layout) {
	for i, m := range moves {
		if m.To != "" && len(k.Rules(m.UUID, layout).Judge(m.From).Joined) > 0 {
			moves[i].To = ""
			moves[i].Reason = keptTogether
		}
	}
}

func recordRestore(mark *placement.Mark, _ bulk.Plan, _ time.Time) { mark.Drained = time.Time{} }

// Finish implements deps.Command. The mark keeps the guests that failed, so that a repetition tries them again.
func (k restore) Finish(ctx context.Context, c command.Command, p bulk.Plan, _ command.Status) (command.Verdict, error) {
	t, err := k.Tally(ctx, c, p)
	if err != nil {
		return command.Verdict{}, err
	}
	k.Forget(c)
	defer k.DrainChanged(ctx)
	var moved []string
	excused := map[string][]string{}
	for _, m := range t.Moved {
		moved = append(moved, m.Guest+" from "+m.From)
	}
	for _, m := range p.Moves {
		if isExcuse(m.Reason) {
			excused[m.Reason] = append(excused[m.Reason], m.Guest)
			delete(t.Failed, p.Label(m.Guest, m.UUID))
		}
	}
	if err := k.UpdateMark(func(mark *placement.Mark) {
		recordRestore(mark, p, time.Time{})
		mark.Guests = slices.DeleteFunc(mark.Guests, func(g placement.Moved) bool { return t.Failed[p.Label(g.Name, g.UUID)] == "" })
		if len(mark.Guests) == 0 {
			mark.Return = ""
		}
	}); err != nil {
		return deps.NotDone("cannot restore %s: %v", p.Host, err), nil
	}
	notes := bulk.List("; migrated ", moved) + bulk.List("; no longer running: ", excused[notRunning]) +
		bulk.List("; kept apart from their groups: ", excused[keptApart]) +
		bulk.List("; kept together with their groups: ", excused[keptTogether])
	if len(t.Failed) > 0 {
		return deps.NotDone("%s is in service, but these guests did not return: %s%s; "+
			"leave them where they are, or correct the cause and repeat the command", p.Host, t.Failures(), notes), nil
	}
	return deps.Done("%s is in service%s", p.Host, notes), nil
}

func (k restore) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	moves, places, err := k.WhereNow(ctx, c)
	var away []string
	for i, m := range moves {
		if places[i].Host != c.Executor && !isExcuse(m.Reason) {
			away = append(away, m.Guest)
		}
	}
	switch {
	case len(away) > 0:
		return deps.NotDone("the restore of %s was interrupted; not running there: %s", c.Executor, strings.Join(away, ", ")), err
	case !slices.ContainsFunc(places, func(now bulk.Place) bool { return now.Host == c.Executor }):
		return deps.NotYet("the result can be determined only on %s", c.Executor), err
	}
	return deps.Done("the guests of %s have returned", c.Executor), err
}
