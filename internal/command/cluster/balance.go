package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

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

// balance implements cluster.balance.
type balance struct{ bulk.Batch }

func (k balance) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.BalanceArgs, bulk.Plan]{
		Plan:    k.plan,
		Explain: k.Explain,
		Work:    kind.Always(k.Work(k.conclude)),
		Judge:   k.JudgeByHost(bulk.HasMigrated),
		Result:  k.Result,
	})
}

// mobility is what the hosts have said about a guest that a balance wants to move.
type mobility struct {
	live     locate.LiveGuest
	against  map[string]string // by destination; nil until the hosts were asked
	accepted string            // the last destination for which the migration was planned successfully
}

// plan examines only the guests that would move; a refusal repeats the choice.
func (k balance) plan(ctx context.Context, a api.BalanceArgs) (command.Plan, error) {
	p, err := k.NewPlan(ctx, k.Host, a.Parallel, a.MigrationOptions)
	if err != nil {
		return command.Plan{}, err
	}
	loads, missing := locate.Loads(ctx, k.Deps)
	for host, err := range missing {
		p.Notes = append(p.Notes, fmt.Sprintf("%s is left out: %s", host, api.OneLine(err.Error())))
	}
	known := map[string]*mobility{}
	current := k.Registry.Members(ctx)
	var hosts []string
	for _, l := range loads {
		hosts = append(hosts, l.Host)
		for _, g := range l.Guests {
			if known[g.UUID] != nil {
				return command.Plan{}, refuse.InUse("cannot balance the cluster while guest %s is migrating; repeat the command afterwards",
					g.Name)
			}
			known[g.UUID] = &mobility{}
			current.Put(g.UUID, l.Host)
		}
	}
	for ctx.Err() == nil {
		layout := current.Clone()
		rulesOf := func(uuid string) placement.Rules {
			return guestcheck.Rules(k.Registry, uuid, func() placement.Layout { return layout })
		}
		moves := placement.Balance(loads, rulesOf, func(uuid, to string) bool { return known[uuid].against[to] == "" })
		p.Moves = make([]bulk.Move, len(moves)) // one stays empty if the simulation kills the daemon during its check
		env.Do(env.Few, len(moves), func(i int) {
			with := rulesOf(moves[i].UUID).MateNames()
			p.Moves[i] = k.check(ctx, p, moves[i], with, hosts, known[moves[i].UUID])
		})
		isRefused := func(m bulk.Move) bool { return m.To != "" && known[m.UUID].accepted != m.To }
		if !slices.ContainsFunc(p.Moves, isRefused) {
			for _, violation := range layout.Violations() {
				p.Notes = append(p.Notes, violation.Condition()+", and no migration can correct that")
			}
			p.Notes = append(p.Notes, refusals(known)...)
			slices.Sort(p.Notes)
			k.WarnOfUnprotected(ctx, p, ha.Change{})
			return p.CommandPlan()
		}
	}
	return command.Plan{}, ctx.Err()
}

// check has the hosts evaluate a move, and notes their answers.
func (k balance) check(ctx context.Context, p bulk.Plan, wanted placement.Move, with, hosts []string, g *mobility) bulk.Move {
	if g.against == nil {
		k.examine(ctx, p, wanted, hosts, g)
	}
	m := bulk.Move{
		PlannedGuest: api.PlannedGuest{Guest: wanted.Name, From: wanted.From, To: wanted.To, Reason: wanted.Reason},
		UUID:         wanted.UUID, Memory: wanted.Memory, Huge: wanted.Huge, PageSize: wanted.PageSize,
		Persistent: g.live.Persistent, With: with,
	}
	if g.accepted != m.To && g.against[m.To] == "" {
		if err := k.Preview(ctx, p, m); err != nil {
			g.against[m.To] = api.OneLine(err.Error())
		} else {
			g.accepted = m.To
		}
	}
	return m
}

// examine asks what speaks against each other host as the destination of a guest.
func (k balance) examine(ctx context.Context, p bulk.Plan, wanted placement.Move, hosts []string, g *mobility) {
	live, immobile := k.Examine(ctx, wanted.From, wanted.Name)
	g.live = live
	g.live.Name = wanted.Name
	g.against = map[string]string{}
	others := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return host == wanted.From })
	for _, c := range k.Placement().Survey(k.ForPreviews(ctx, p), k.Peers, others, g.live.Guest) {
		g.against[c.Host] = cmp.Or(c.Fits[0].Against(0), c.Fits[0].Disconnection(), c.Fits[0].Risk)
		if immobile != nil {
			g.against[c.Host] = api.OneLine(immobile.Error())
		}
	}
}

// refusals describes the guests that should have moved.
func refusals(known map[string]*mobility) (notes []string) {
	for _, g := range known {
		reasons := slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(g.against))), func(r string) bool { return r == "" })
		if g.accepted == "" && len(reasons) > 0 {
			notes = append(notes, fmt.Sprintf("%s cannot move: %s", g.live.Name, strings.Join(reasons, "; ")))
		}
	}
	return notes
}

func (balance) conclude(ctx context.Context, r *bulk.Run, t bulk.Tally) error {
	api.WarnAll(ctx, api.WarnPlacement, r.Plan.Notes)
	if len(t.Failed) > 0 {
		bulk.NoteList(r.Attempt, "migrated ", t.Destinations())
		r.Note("correct the cause and repeat the command")
		return kind.Failed("these guests were not migrated: %s", t.Failures())
	}
	if len(t.Moved) == 0 {
		return kind.Done("no migration would improve the balance")
	}
	return kind.Done("%s", bulk.List("migrated ", t.Destinations()))
}
