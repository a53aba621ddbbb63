package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/rules"
)

// start implements cluster.start.
type start struct{ bulk.Batch }

// Reasons for which a guest is not started, and which are not failures.
const (
	alreadyRunning = "it is already running"
	deleted        = "it no longer exists"
)

func newStart(c locate.Locator) start {
	return start{bulk.New(c, bulk.Action{
		Noun: "start", Verb: "start", Ongoing: "starting", Past: "started",
		Request: func(_ bulk.Plan, m bulk.Move) api.CommandRequest {
			if m.Retry > 0 && len(m.With) > 0 { // its keep-together group may have started on another host than planned
				m.To = ""
			}
			return command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: m.Guest, On: m.To})
		},
		Check: func(ctx context.Context, parent command.Command, _ bulk.Plan, m bulk.Move) error {
			if c.StoppedDuring(ctx, parent, m.Guest) {
				return errors.New("it was stopped meanwhile")
			}
			return nil
		},
		Retries: func(p bulk.Plan) bool { return len(p.Moves) > 1 },
	})}
}

func (start) Place(context.Context, api.ClusterStartArgs) (string, error) { return "", nil }

func (k start) Plan(ctx context.Context, _ api.ClusterStartArgs) (command.Plan, error) {
	const parallelPerHost = 8
	stopped, err := readRoster(ctx, k.Deps)
	if err != nil {
		return command.Plan{}, api.WrapError(api.KindOf(err), "cannot determine which guests were running: "+err.Error(), err)
	}
	k.Registry.Rescan(ctx)
	all, copies := census(ctx, k.Deps), map[string][]lookup.Copy{}
	warnSilent(ctx, all.Silent)
	for _, c := range all.Copies {
		copies[c.UUID] = append(copies[c.UUID], c)
	}
	p := bulk.Plan{Host: k.Host, Parallel: parallelPerHost * len(all.Answered)}
	for uuid, g := range stopped.Guests {
		p.Moves = append(p.Moves, k.find(ctx, uuid, g, copies[uuid], all.Answered))
	}
	slices.SortFunc(p.Moves, byStage)
	asked := make([]placement.Guest, len(p.Moves))
	for i, m := range p.Moves {
		asked[i].Name = m.Guest
	}
	layout := k.Members(ctx)
	var requests []placement.Request
	for i, m := range p.Moves {
		if m.Reason != "" {
			continue
		}
		request := placement.Request{Index: i, Rules: k.Rules(m.UUID, layout), Only: m.To, Try: true}
		request.Preferred = cmp.Or(command.ShownHost(ctx, m.Guest), stopped.Guests[m.UUID].Host)
		requests = append(requests, request)
	}
	for i, choice := range k.Placement().Survey(ctx, k.Peers, all.Answered, asked...).ChooseAll(requests) {
		m := &p.Moves[requests[i].Index]
		m.Take(choice)
		m.Hosts = nil // too many to store
		m.With = requests[i].MateNames()
		if m.Planned() {
			m.Reason = fmt.Sprintf("priority %d; stopped at %s", -m.Stage, stopped.Guests[m.UUID].Time.Local().Format(time.DateTime))
		}
		rules.WarnOfSplit(ctx, requests[i].Rules)
	}
	return p.CommandPlan()
}

// find returns a move with the reason against a start, or else with the only host that qualifies, if there is just one.
func (k start) find(ctx context.Context, uuid string, g stoppedGuest, copies []lookup.Copy, live []string) (m bulk.Move) {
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
		_, defined := current.On(g.Host)
		saved := slices.ContainsFunc(copies, func(c lookup.Copy) bool { return c.Saved })
		if defined && current.Stale(g.Host) == "" && !saved {
			m.To = g.Host
		}
	}
	return m
}

// Finish implements deps.Command. The roster keeps the guests that failed, so that a repetition tries them again.
func (k start) Finish(ctx context.Context, c command.Command, p bulk.Plan, _ command.Status) (command.Verdict, error) {
	if len(p.Moves) == 0 {
		return deps.Done("no guest is waiting to be started after a cluster shutdown"), nil
	}
	t, err := k.Tally(ctx, c, p)
	if err != nil {
		return command.Verdict{}, err
	}
	var gone, stopped []string
	for _, m := range p.Moves {
		if m.Reason == deleted {
			gone = append(gone, m.Guest)
		}
		label := p.Label(m.Guest, m.UUID)
		switch {
		case t.Failed[label] == "":
		case k.needsNoStart(ctx, m):
			delete(t.Failed, label)
		case k.StoppedDuring(ctx, c, m.Guest):
			delete(t.Failed, label)
			stopped = append(stopped, m.Guest)
		}
	}
	notes := bulk.List("; started ", names(t.Moved)) + bulk.List("; no longer defined: ", gone) +
		bulk.List("; stopped meanwhile: ", stopped)
	err = updateRoster(ctx, k.Deps, c, func(guests map[string]stoppedGuest) {
		for _, m := range p.Moves {
			if t.Failed[p.Label(m.Guest, m.UUID)] == "" {
				delete(guests, m.UUID)
			}
		}
	})
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the list of stopped guests was not updated (%v); repeat the command", err)
	}
	k.Forget(c)
	if len(t.Failed) > 0 {
		return deps.NotDone("these guests were not started: %s%s; correct the cause and repeat the command", t.Failures(), notes), ctx.Err()
	}
	return deps.Done("the guests are running again%s", notes), ctx.Err()
}

// needsNoStart reports whether a guest is deleted or running.
func (k start) needsNoStart(ctx context.Context, m bulk.Move) bool {
	if m.Reason == deleted || m.Reason == alreadyRunning {
		return true
	}
	return len(k.Lookup().Locate(ctx, locate.Query(m.Guest, m.UUID)).Running()) > 0
}

func (k start) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.InvestigateByHost(ctx, c, func(m bulk.Move, host string) bool { return host != "" || m.Reason == deleted })
}
