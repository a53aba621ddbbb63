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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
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

func (k restore) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.HostRestoreArgs, bulk.Plan]{
		Place:   func(_ context.Context, a api.HostRestoreArgs) (string, error) { return placeOn(a.Host) },
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Always(k.Work(k.conclude)),
		Judge:   k.judge,
		Result:  k.Result,
	})
}

// keepAway makes a guest stay where it is.
func keepAway(m *bulk.Move, reason string) {
	m.To = ""
	m.Reason = reason
}

func (k restore) plan(ctx context.Context, a api.HostRestoreArgs) (command.Plan, error) {
	p, err := k.NewPlan(ctx, a.Host, a.Parallel, a.MigrationOptions)
	if err != nil {
		return command.Plan{}, err
	}
	local := k.Placement()
	mark, err := local.Mark.Read()
	if err != nil {
		return command.Plan{}, refuse.Unsupported("%v", err)
	}
	moves := make([]bulk.Move, len(mark.Guests))
	layout := guestcheck.Members(ctx, k.Registry)
	env.Do(env.Few, len(moves), func(i int) {
		g := mark.Guests[i]
		m := &moves[i]
		m.Guest = g.Name
		m.UUID = g.UUID
		if err := k.planReturn(ctx, p, g, m, guestcheck.Rules(k.Registry, g.UUID, layout)); err != nil {
			keepAway(m, api.OneLine(err.Error()))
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
	m.From = running[0]
	m.To = k.Host
	m.Reason = "it ran here before the drain"
	if m.From == k.Host {
		return nil
	}
	m.With = inForce.MateNames()
	m.Persistent = slices.Contains(w.Defined(), m.From)
	wasDefinedByDrain := m.Persistent && g.Temporary && g.To == m.From
	m.Undefine = wasDefinedByDrain && !k.Registry.Registered(g.UUID)
	if m.Undefine && k.Preview(ctx, p, *m) == nil {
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
		inForce := guestcheck.Rules(k.Registry, m.UUID, layout)
		here := inForce.Judge(k.Host)
		switch {
		case m.To == "":
		case here.Forbidden:
			keepAway(&moves[i], k.Host+" is not one of its allowed hosts")
		case len(here.Beside) > len(inForce.Judge(m.From).Beside):
			keepAway(&moves[i], keptApart)
		default:
			inForce.Put(k.Host)
			live, unknown := k.Examine(ctx, m.From, m.Guest) // if that host does not answer, the definition here must do
			_, undefined := os.Stat(k.Local().Path(m.Guest))
			if undefined == nil || unknown == nil {
				live.Name = m.Guest
				checked = append(checked, &moves[i])
				asked = append(asked, live.Guest)
			}
		}
	}
	local := k.Placement()
	local.Mark = "" // as if restored
	promised := map[placement.Pool]int64{}
	for i, fit := range local.Evaluate(ctx, asked...) {
		if against := fit.Against(promised[fit.Pool()]); against != "" {
			keepAway(checked[i], against)
			guestcheck.Rules(k.Registry, checked[i].UUID, layout).Put(checked[i].From)
			continue
		}
		checked[i].SetSize(fit.Resident())
		promised[fit.Pool()] += fit.Memory
	}
}

// keepTogether leaves a guest where it is if a member of its keep-together group stays there. The layout has the planned moves.
func (k restore) keepTogether(moves []bulk.Move, layout func() placement.Layout) {
	for i, m := range moves {
		if m.To != "" && len(guestcheck.Rules(k.Registry, m.UUID, layout).Judge(m.From).Joined) > 0 {
			keepAway(&moves[i], keptTogether)
		}
	}
}

func recordRestore(mark *placement.Mark, _ bulk.Plan, _ time.Time) { mark.Drained = time.Time{} }

// conclude leaves the guests that failed in the mark, so that a repetition tries them again.
func (k restore) conclude(ctx context.Context, r *bulk.Run, t bulk.Tally) error {
	p := r.Plan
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
	err := k.UpdateMark(func(mark *placement.Mark) {
		recordRestore(mark, p, time.Time{})
		mark.Guests = slices.DeleteFunc(mark.Guests, func(g placement.Moved) bool { return t.Failed[p.Label(g.Name, g.UUID)] == "" })
		if len(mark.Guests) == 0 {
			mark.Return = ""
		}
	})
	if err != nil {
		return kind.Failed("cannot restore %s: %v", p.Host, err)
	}

	bulk.NoteList(r.Attempt, "migrated ", moved)
	bulk.NoteList(r.Attempt, "no longer running: ", excused[notRunning])
	bulk.NoteList(r.Attempt, "kept apart from their groups: ", excused[keptApart])
	bulk.NoteList(r.Attempt, "kept together with their groups: ", excused[keptTogether])
	if len(t.Failed) > 0 {
		r.Note("leave them where they are, or correct the cause and repeat the command")
		return kind.Failed("%s is in service, but these guests did not return: %s", p.Host, t.Failures())
	}
	return kind.Done("%s is in service", p.Host)
}

func (k restore) judge(ctx context.Context, r *bulk.Run) error {
	places, err := k.WhereNow(ctx, r)
	if err != nil {
		return err
	}
	var away []string
	for i, m := range r.Plan.Moves {
		if places[i].Host != r.Executor && !isExcuse(m.Reason) {
			away = append(away, m.Guest)
		}
	}
	if len(away) > 0 {
		return kind.Failed("the restore of %s was interrupted; not running there: %s", r.Executor, strings.Join(away, ", "))
	}
	hasAnyReturned := slices.ContainsFunc(places, func(now bulk.Place) bool { return now.Host == r.Executor })
	if !hasAnyReturned {
		return kind.Undecided("the result can be determined only on %s", r.Executor)
	}
	return kind.Done("the guests of %s have returned", r.Executor)
}
