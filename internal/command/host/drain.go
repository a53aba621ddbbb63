package host

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/running"
)

// drain implements host.drain on the host that is drained.
type drain struct{ bulk.Batch }

func (k drain) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.DrainArgs, bulk.Plan]{
		Place:   func(_ context.Context, a api.DrainArgs) (string, error) { return placeOn(a.Host) },
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Always(k.Work(k.conclude)),
		Judge:   k.JudgeByHost(bulk.HasMigrated),
		Result:  k.Result,
	})
}

func (k drain) plan(ctx context.Context, a api.DrainArgs) (command.Plan, error) {
	k.Deps = deps.AheadOfBackups(ctx, k.Deps)
	p, err := k.NewPlan(ctx, a.Host, a.Parallel, a.MigrationOptions)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.Placement().Mark.Read(); err != nil {
		return command.Plan{}, refuse.Unsupported("%v", err)
	}
	if a.Shutdown {
		p.Boot = k.BootID
		p.Deadline = k.MigrationSettings().ShutdownDeadline - time.Duration(max(a.Elapsed, 0))*time.Second
		if !k.GoingDown() {
			return command.Plan{}, refuse.BadRequest("%s is not shutting down, so its guests stay; use %s",
				k.Host, api.Advise("virtlvm host drain %s", k.Host))
		}
	}
	hosts, err := k.destinations(ctx, a.To)
	if err != nil {
		return command.Plan{}, err
	}
	running, err := k.runningHere()
	if err != nil {
		return command.Plan{}, err
	}
	var ending map[string]string
	if a.Shutdown {
		ending = k.endingCopies(ctx, running)
	}
	var candidates, delayed []*candidate
	var asked []placement.Guest
	for _, name := range slices.Sorted(maps.Keys(running)) {
		c := &candidate{Move: bulk.Move{PlannedGuest: api.PlannedGuest{Guest: name, From: k.Host}, UUID: running[name]}, index: len(asked)}
		if reason, isEnding := ending[c.UUID]; isEnding {
			c.Reason = reason
			c.delayed = true
			delayed = append(delayed, c)
			continue
		}
		live, err := k.Examine(ctx, k.Host, name)
		if err != nil {
			c.Reason = api.OneLine(err.Error())
			p.Moves = append(p.Moves, c.Move)
			continue
		}
		c.Persistent = live.Persistent
		candidates = append(candidates, c)
		asked = append(asked, live.Guest)
	}
	if len(candidates) > 0 {
		k.assign(ctx, p, k.Placement().Survey(ctx, k.Peers, hosts, asked...), candidates)
	}
	candidates = append(candidates, delayed...)
	for _, c := range candidates {
		p.Moves = append(p.Moves, c.Move)
	}
	if err := awaitChance(p, candidates); err != nil {
		return command.Plan{}, err
	}
	if !a.Shutdown { // that has no time to ask the other hosts, and the host returns
		k.warnSoleGuests(ctx, p.Moves)
		k.WarnOfUnprotected(ctx, p, ha.Change{Drained: k.Host})
	}
	return p.CommandPlan()
}

// destinations returns the requested host, or else all other live ones.
func (k drain) destinations(ctx context.Context, requested string) ([]string, error) {
	live := k.LiveHosts(ctx)
	if requested == "" {
		return without(live.Names, k.Host), nil
	}
	if requested == k.Host {
		return nil, refuse.BadRequest("cannot drain %s to itself; specify another host with --to-host", requested)
	}
	return []string{requested}, live.Check(requested)
}

// awaitChance postpones the drain of a shutdown while no guest can move, but one may soon. 'host leave' repeats the request.
func awaitChance(p bulk.Plan, all []*candidate) error {
	if p.Boot == "" || p.Deadline <= 0 || slices.ContainsFunc(p.Moves, bulk.Move.Planned) {
		return nil
	}
	for _, c := range all {
		if c.delayed {
			return api.Errorf(api.KindBusy, "guest %s cannot leave %s yet: %s", c.Guest, p.Host, c.Reason)
		}
	}
	return nil
}

// runningHere maps the names of the guests that may be running on this host to their UUIDs.
func (k drain) runningHere() (map[string]string, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return nil, refuse.Undetermined("cannot determine which guests are running on %s: %v", k.Host, err)
	}
	active := map[string]string{}
	for _, g := range snap.ByUUID {
		if g.Alive != running.Gone {
			active[g.Name] = g.UUID
		}
	}
	for _, u := range snap.Unknown {
		active[u.Name] = u.UUID
	}
	return active, nil
}

// candidate is a guest that needs a destination.
type candidate struct {
	bulk.Move
	index    int    // in the survey
	accepted string // the last destination for which the migration was planned successfully
	delayed  bool   // it stays, or a destination was ruled out, for a reason that may pass
}

// assign chooses destinations, for the largest guest first, and has guest.migrate check them. A refusal rules out
// that destination for that guest, and the choice is repeated.
func (k drain) assign(ctx context.Context, p bulk.Plan, survey placement.Survey, all []*candidate) {
	for _, host := range survey {
		for _, c := range all {
			c.delayed = c.delayed || host.Silent
			if fit := host.Fits[c.index]; fit.Memory > c.Memory {
				c.SetSize(fit.Resident())
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *candidate) int { return cmp.Compare(b.Memory, a.Memory) })
	members := k.expectedMembers(ctx, p, survey)
	for {
		survey.Reset()
		layout := lazy.Value(func() placement.Layout { return members().Clone() })
		var requests []placement.Request
		for _, c := range all {
			request := placement.Request{Index: c.index, Rules: guestcheck.Rules(k.Registry, c.UUID, layout), Try: true}
			request.Preferred = command.ShownHost(ctx, c.Guest)
			requests = append(requests, request)
		}
		var unchecked []*candidate
		for i, choice := range survey.ChooseAll(requests) {
			c := all[i]
			c.Take(choice)
			c.With = requests[i].MateNames()
			if c.To != "" && c.To != c.accepted {
				unchecked = append(unchecked, c)
			}
		}
		if len(unchecked) == 0 {
			for _, request := range requests {
				rules.WarnOfSplit(ctx, request.Rules)
			}
			return
		}
		env.Do(env.Few, len(unchecked), func(i int) { k.check(ctx, p, survey, unchecked[i]) })
	}
}

// check has guest.migrate plan the move of a candidate. A refusal becomes a problem of the destination in the survey.
func (k drain) check(ctx context.Context, p bulk.Plan, survey placement.Survey, c *candidate) {
	fit := &survey.Host(c.To).Fits[c.index]
	before := fit.Problems
	fit.Problems = []string{"the migration was not checked"} // every round makes progress, however the check ends
	ruleOut := func(err error) {
		fit.Problems = []string{err.Error()}
		c.delayed = c.delayed || api.MayPass(err)
	}

	there, err := k.Ask(ctx, c.To, locate.Query(c.Guest, c.UUID))
	if err != nil {
		ruleOut(err)
		return
	}
	if err := k.Preview(ctx, p, c.Move); err != nil {
		ruleOut(err)
		return
	}
	fit.Problems = before
	c.accepted = c.To
	c.Temporary = c.Persistent && !there.Defined
}

// expectedMembers is Members with the guests that other commands are bringing to the hosts. A shutdown has no time to ask for those.
func (k drain) expectedMembers(ctx context.Context, p bulk.Plan, survey placement.Survey) func() placement.Layout {
	members := guestcheck.Members(ctx, k.Registry)
	if p.Boot != "" {
		return members
	}
	return lazy.Value(func() placement.Layout { return k.Placement().Expected(ctx, k.Peers, survey, members()) })
}

// recordDrain keeps the guests of an earlier drain, so that a restore brings back all of them.
func recordDrain(mark *placement.Mark, p bulk.Plan, now time.Time) {
	if p.Boot == "" {
		mark.Drained = cmp.Or(mark.Drained, now)
	}
	for _, m := range p.Moves {
		if m.To != "" {
			mark.Add(placement.Moved{Name: m.Guest, UUID: m.UUID, To: m.To, Temporary: m.Temporary})
			mark.Return = p.Boot
		}
	}
	if !mark.Drained.IsZero() {
		mark.Return = ""
	}
}

// conclude reports a success only if every guest has migrated and none has arrived.
func (k drain) conclude(ctx context.Context, r *bulk.Run, t bulk.Tally) error {
	p := r.Plan
	running, err := k.runningHere()
	if err != nil {
		return err
	}
	if err := k.Prepare(ctx, r.Command, p); err != nil {
		return kind.Failed("cannot drain %s: %v", p.Host, err)
	}
	for name := range running {
		t.Failed[name] = cmp.Or(t.Failed[name], "it started or arrived during the drain")
	}
	bulk.NoteList(r.Attempt, "migrated ", t.Destinations())
	if p.Boot != "" {
		return leftAtShutdown(p, t)
	}

	k.warnSaved(ctx)
	k.Registry.States().HandOverAll(ctx) // the host may be switched off before its next scan
	k.DrainChanged(ctx)
	if len(t.Failed) > 0 {
		r.Note("stop them, or correct the cause and repeat the command, or undo it with %s", api.Advise("virtlvm host restore %s", p.Host))
		return kind.Failed("%s is out of placement, but these guests were not migrated: %s", p.Host, t.Failures())
	}
	if len(t.Moved) == 0 {
		r.Note("no guest was running")
	}
	return kind.Done("%s is drained", p.Host)
}

func leftAtShutdown(p bulk.Plan, t bulk.Tally) error {
	if len(t.Failed) > 0 {
		return kind.Failed("these guests stop with %s: %s", p.Host, t.Failures())
	}
	return kind.Done("no guest is left on %s", p.Host)
}

// warnSaved names the guests that stay behind with their managed-save images.
func (k drain) warnSaved(ctx context.Context) {
	all, err := k.Definitions()
	tolerate.Warn(ctx, "check for saved guests", err)
	var names []string
	for _, d := range all {
		if d.Saved {
			names = append(names, d.Name)
		}
	}
	if len(names) > 0 {
		api.Warn(ctx, api.WarnPlacement, k.Host, "these guests are saved here, and can resume only after %s: %s",
			api.Advise("virtlvm host restore %s", k.Host), strings.Join(names, ", "))
	}
}

func placeOn(host string) (string, error) {
	if err := api.CheckHostName(host); err != nil {
		return "", refuse.BadRequest("%v", err)
	}
	return host, nil
}
