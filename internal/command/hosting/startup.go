package hosting

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// startup implements cluster.start.
type startup struct{ batch }

// Reasons for which a guest is not started, and which are not failures.
const (
	alreadyRunning = "it is already running"
	deleted        = "it no longer exists"
)

func newStartup(c cluster) startup {
	return startup{batch{cluster: c, refused: &sync.Map{}, action: action{
		noun: "start", verb: "start", ongoing: "starting", past: "started",
		request: func(_ batchPlan, m move) api.CommandRequest {
			return command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: m.Guest, On: m.To})
		},
		retries: func(p batchPlan) bool { return len(p.Moves) > 1 },
	}}}
}

func (startup) Place(context.Context, api.ClusterStartArgs) (string, error) { return "", nil }

func (k startup) Plan(ctx context.Context, _ api.ClusterStartArgs) (command.Plan, error) {
	const parallelPerHost = 8
	stopped, err := k.readRoster(ctx)
	if err != nil {
		return command.Plan{}, api.WrapError(api.KindOf(err), "cannot determine which guests were running: "+err.Error(), err)
	}
	k.Registry.Rescan(ctx)
	all, copies := k.census(ctx), map[string][]lookup.Copy{}
	warnSilent(ctx, all.Silent)
	for _, c := range all.Copies {
		copies[c.UUID] = append(copies[c.UUID], c)
	}
	p := batchPlan{Host: k.Host, Parallel: parallelPerHost * len(all.Answered)}
	for uuid, g := range stopped.Guests {
		p.Moves = append(p.Moves, k.find(ctx, uuid, g, copies[uuid], all.Answered))
	}
	slices.SortFunc(p.Moves, byStage)
	asked := make([]placement.Guest, len(p.Moves))
	for i, m := range p.Moves {
		asked[i].Name = m.Guest
	}
	survey, groups := k.Placement().Survey(ctx, k.Peers, all.Answered, asked...), k.Members(ctx)
	for i := range p.Moves {
		m, g := &p.Moves[i], stopped.Guests[p.Moves[i].UUID]
		if m.Reason != "" {
			continue
		}
		rules, hosts := k.Rules(m.UUID, groups), survey
		if rules.Preferred = g.Host; m.To != "" {
			hosts = slices.DeleteFunc(slices.Clone(survey), func(c *placement.Candidate) bool { return c.Host != m.To })
		}
		if m.choose(hosts, i, rules); m.planned() {
			m.Reason = fmt.Sprintf("priority %d; stopped at %s", -m.Stage, g.Time.Local().Format(time.DateTime))
		}
		m.Hosts = nil // too many to store
	}
	return p.plan()
}

// find returns a move with the reason against a start, or else with the only host that qualifies, if there is just one.
func (k startup) find(ctx context.Context, uuid string, g stoppedGuest, copies []lookup.Copy, live []string) (m move) {
	e, registered := k.Registry.Lookup(uuid)
	m.UUID, m.Guest, m.Stage, m.Delay = uuid, cmp.Or(e.Name, g.Name), -e.Policy().Priority, e.Policy().Delay
	switch running := slices.IndexFunc(copies, lookup.Copy.Running); {
	case running >= 0:
		m.From, m.Reason = copies[running].Host, alreadyRunning
	case registered && e.Guest != nil:
		m.To = e.Guest.Run.SavedOn()
	case g.Host != "" && !slices.Contains(live, g.Host):
		m.Reason = "it is not registered, and its host " + g.Host + " is down or does not answer"
	case len(copies) == 0:
		m.Reason = deleted
	default:
		current, err := k.Lookup().Identify(ctx, lookup.Query{UUID: uuid})
		if err == nil && current.Disputed() {
			err = current.CheckCertain()
		}
		if err != nil {
			m.Reason = api.OneLine(err.Error())
			return m
		}
		m.Guest, m.To = current.Name, current.Host
		if _, defined := current.On(g.Host); defined && current.Stale(g.Host) == "" && !slices.ContainsFunc(copies, func(c lookup.Copy) bool { return c.Saved }) {
			m.To = g.Host
		}
	}
	return m
}

// Finish implements deps.Command. The roster keeps the guests that failed, so that a repetition tries them again.
func (k startup) Finish(ctx context.Context, c command.Command, p batchPlan, _ command.Status) (command.Verdict, error) {
	if len(p.Moves) == 0 {
		return deps.Done("no guest is waiting to be started after a cluster shutdown"), nil
	}
	t, err := k.tally(ctx, c, p)
	if err != nil {
		return command.Verdict{}, err
	}
	var gone []string
	for _, m := range p.Moves {
		if m.Reason == deleted {
			gone = append(gone, m.Guest)
		}
		if t.failed[m.Guest] != "" && (m.Reason == deleted || m.Reason == alreadyRunning || len(k.locate(ctx, query(m.Guest, m.UUID)).running()) > 0) {
			delete(t.failed, m.Guest)
		}
	}
	notes := list("; started ", names(t.moved)) + list("; no longer defined: ", gone)
	err = k.updateRoster(ctx, c, func(guests map[string]stoppedGuest) {
		for _, m := range p.Moves {
			if t.failed[m.Guest] == "" {
				delete(guests, m.UUID)
			}
		}
	})
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the list of stopped guests was not updated (%v); repeat the command", err)
	}
	k.forget(c, p)
	if len(t.failed) > 0 {
		return deps.NotDone("these guests were not started: %s%s; correct the cause and repeat the command", t.failures(), notes), ctx.Err()
	}
	return deps.Done("the guests are running again%s", notes), ctx.Err()
}

func (k startup) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.investigate(ctx, c, func(m move, host string) bool { return host != "" || m.Reason == deleted })
}
