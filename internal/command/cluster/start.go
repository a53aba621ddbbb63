package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/rules"
)

// start implements cluster.start.
//
// Steps:
//  1. Start marks each HA guest as wanted in its record, with this host as its starter, and then notes that in the roster.
//  2. Sub-commands start the guests, the highest priority first.
//  3. Finish removes the starter of each HA guest that has not started, so that the automatic restart keeps trying and raises its
//     alarms. It then takes all but the failed guests off the roster.
//  4. After a cancellation, it instead withdraws the marks of the guests that libvirt has not tried to start. They stay on the roster.
//
// Commit point: none. Each guest is started or marked by itself.
//
// After a crash: a restarted daemon continues, and step 3 makes up for step 1. Once sanlock reports this host lost, the others
// restart the marked guests in their order. The remaining guests stay on the roster.
type start struct{ bulk.Batch }

// Reasons for which a guest is not started, and which are not failures.
const (
	alreadyRunning = "it is already running"
	deleted        = "it no longer exists"
	startedSince   = "it has been started since the shutdown"
	stoppedSince   = "it has been stopped since the last cluster start"
)

// isExcused reports whether the plan has found that a guest needs no start.
func isExcused(m bulk.Move) bool { return m.Reason == alreadyRunning || staysOff(m) }

func staysOff(m bulk.Move) bool {
	return m.Reason == deleted || m.Reason == startedSince || m.Reason == stoppedSince
}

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

func (k start) declare() command.Kind {
	work := k.Work(k.conclude)
	work.Start = k.markWanted
	return kind.New(k.Engine, kind.Type[api.ClusterStartArgs, bulk.Plan]{
		Plan:    k.plan,
		Explain: k.Explain,
		Work:    kind.Always(work),
		Judge:   k.JudgeByHost(func(m bulk.Move, now bulk.Place) bool { return now.Host != "" || staysOff(m) }),
		Result:  k.Result,
	})
}

func (k start) plan(ctx context.Context, _ api.ClusterStartArgs) (command.Plan, error) {
	const parallelPerHost = 8
	stopped, err := readRoster(ctx, k.Deps)
	if err != nil {
		return command.Plan{}, api.WrapError(api.KindOf(err), "cannot determine which guests were running: "+err.Error(), err)
	}
	all := takeCensus(ctx, k.Deps)
	warnSilent(ctx, all.Silent)
	p := bulk.Plan{Host: k.Host, Parallel: parallelPerHost * len(all.Answered)}
	for uuid, g := range stopped.Guests {
		p.Moves = append(p.Moves, k.find(ctx, uuid, g, all))
	}
	slices.SortFunc(p.Moves, byStage)
	asked := make([]placement.Guest, len(p.Moves))
	for i, m := range p.Moves {
		asked[i].Name = m.Guest
	}
	layout := guestcheck.Members(ctx, k.Registry)
	var requests []placement.Request
	for i, m := range p.Moves {
		if m.Reason != "" {
			continue
		}
		request := placement.Request{Index: i, Rules: guestcheck.Rules(k.Registry, m.UUID, layout), Only: m.To, Try: true}
		request.Preferred = cmp.Or(command.ShownHost(ctx, m.Guest), stopped.Guests[m.UUID].Host)
		requests = append(requests, request)
	}
	survey := k.Placement().Survey(ctx, k.Peers, all.Answered, asked...)
	for i, choice := range survey.ChooseAll(requests) {
		m := &p.Moves[requests[i].Index]
		m.Take(choice)
		m.Hosts = nil // too many to store
		m.With = requests[i].MateNames()
		if m.Planned() {
			m.SetSize(survey.Host(m.To).Fits[requests[i].Index].Resident())
			m.Reason = fmt.Sprintf("priority %d; stopped at %s", -m.Stage, stopped.Guests[m.UUID].Time.Local().Format(time.DateTime))
		}
		rules.WarnOfSplit(ctx, requests[i].Rules)
	}
	k.WarnOfUnprotected(ctx, p, ha.Change{})
	return p.CommandPlan()
}

// find returns a move with the reason against a start, or else with the only host that qualifies, if there is just one.
func (k start) find(ctx context.Context, uuid string, g stoppedGuest, all census) (m bulk.Move) {
	copies := all.byUUID[uuid]
	e, registered := k.Registry.Lookup(uuid)
	m.UUID = uuid
	m.Guest = cmp.Or(e.Name, g.Name)
	m.Stage = -e.Policy().Priority
	m.Delay = e.Policy().Delay
	m.Starts = latestStarts(k.Deps, uuid, copies)
	m.Listed = g.Time
	running := slices.IndexFunc(copies, lookup.Copy.Running)
	switch {
	case running >= 0:
		m.From = copies[running].Host
		m.Reason = alreadyRunning
	case g.hasStartedSince(m.Starts):
		m.Reason = startedSince
	case g.Wanted && e.Guest != nil && !isWanted(e):
		m.Reason = stoppedSince
	case registered && e.Guest != nil:
		m.To = e.Guest.Run.SavedOn()
	case g.Host != "" && !slices.Contains(all.Answered, g.Host):
		m.Reason = "it is not registered, and its host " + g.Host + " is down or does not answer"
	case len(copies) == 0 && all.Err() != nil:
		m.Reason = "no host that answers has it, and " + api.OneLine(all.Err().Error())
	case len(copies) == 0:
		m.Reason = deleted
	default:
		if err := k.placeUnregistered(ctx, &m, g.Host, copies); err != nil {
			m.Reason = api.OneLine(err.Error())
		}
	}
	return m
}

// placeUnregistered chooses the host that has stopped a guest, unless its copy cannot be started in place of the current one.
func (k start) placeUnregistered(ctx context.Context, m *bulk.Move, stoppedOn string, copies []lookup.Copy) error {
	current, err := k.Lookup().Identify(ctx, lookup.Query{UUID: m.UUID})
	if err != nil {
		return err
	}
	if current.Disputed() {
		if err := current.CheckCertain(); err != nil {
			return err
		}
	}
	m.Guest = current.Name
	m.To = current.Host
	_, defined := current.On(stoppedOn)
	saved := slices.ContainsFunc(copies, func(c lookup.Copy) bool { return c.Saved })
	if defined && current.Stale(stoppedOn) == "" && !saved {
		m.To = stoppedOn
	}
	return nil
}

// markWanted is step 1, whose failure must not prevent the starts.
func (k start) markWanted(ctx context.Context, r *bulk.Run) error {
	wanted := k.want(ctx, slices.DeleteFunc(slices.Clone(r.Plan.Moves), isExcused), true)
	if len(wanted) == 0 {
		return ctx.Err()
	}
	err := updateRoster(ctx, k.Deps, r.Command, func(guests map[string]stoppedGuest) {
		for _, m := range wanted {
			noteWanted(guests, m, true)
		}
	})
	tolerate.Log(ctx, "note the wanted guests", err) // conclude does so again
	return ctx.Err()
}

// hasEntry reports whether the roster still has the entry that a move was planned from. A later shutdown may have replaced it.
func hasEntry(guests map[string]stoppedGuest, m bulk.Move) bool {
	g, isListed := guests[m.UUID]
	return isListed && (m.Listed.IsZero() || g.Time.Equal(m.Listed))
}

func noteWanted(guests map[string]stoppedGuest, m bulk.Move, wanted bool) {
	if hasEntry(guests, m) {
		g := guests[m.UUID]
		g.Wanted = wanted
		guests[m.UUID] = g
	}
}

// conclude is steps 3 and 4. The roster keeps the guests that failed, so that a repetition tries them again.
func (k start) conclude(ctx context.Context, r *bulk.Run, t bulk.Tally) error {
	p := r.Plan
	if len(p.Moves) == 0 {
		return kind.Done(noneWaiting)
	}
	var failed, stopped []bulk.Move
	for _, m := range p.Moves {
		label := p.Label(m.Guest, m.UUID)
		switch {
		case t.Failed[label] == "":
		case k.needsNoStart(ctx, m):
			delete(t.Failed, label)
		case k.StoppedDuring(ctx, r.Command, m.Guest):
			delete(t.Failed, label)
			stopped = append(stopped, m)
		default:
			failed = append(failed, m)
		}
	}

	var retried []bulk.Move
	if r.Cancelled == "" {
		retried = k.want(ctx, failed, false)
	} else {
		retried = k.leftToRestart(ctx, failed)
	}
	err := updateRoster(ctx, k.Deps, r.Command, func(guests map[string]stoppedGuest) {
		for _, m := range p.Moves {
			if hasEntry(guests, m) && !contains(failed, m) {
				delete(guests, m.UUID)
			}
			noteWanted(guests, m, contains(retried, m))
		}
	})
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the list of stopped guests was not updated (%v); repeat the command", err)
	}
	k.withdraw(ctx, stopped)
	if r.Cancelled != "" {
		k.withdraw(ctx, failed)
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}
	return startOutcome(r, t, stopped, retried)
}

func contains(moves []bulk.Move, m bulk.Move) bool {
	return slices.ContainsFunc(moves, func(other bulk.Move) bool { return other.UUID == m.UUID })
}

const noneWaiting = "no guest is waiting to be started after a cluster shutdown"

func startOutcome(r *bulk.Run, t bulk.Tally, stopped, retried []bulk.Move) error {
	byReason := map[string][]string{}
	for _, m := range r.Plan.Moves {
		byReason[m.Reason] = append(byReason[m.Reason], m.Guest)
	}
	bulk.NoteList(r.Attempt, "started ", names(t.Moved))
	bulk.NoteList(r.Attempt, "no longer defined: ", byReason[deleted])
	bulk.NoteList(r.Attempt, "left out, because they have been started since the shutdown: ", byReason[startedSince])
	bulk.NoteList(r.Attempt, "stopped meanwhile: ", append(byReason[stoppedSince], names(stopped)...))

	if len(t.Failed) > 0 {
		bulk.NoteList(r.Attempt, "the automatic restart keeps trying to start ", names(retried))
		r.Note("correct the cause and repeat the command")
		return kind.Failed("these guests were not started: %s", t.Failures())
	}
	isAnyWanted := slices.ContainsFunc(r.Plan.Moves, func(m bulk.Move) bool { return !staysOff(m) })
	if !isAnyWanted {
		return kind.Done(noneWaiting)
	}
	return kind.Done("the guests are running again")
}

// needsNoStart reports whether a guest is excused or running.
func (k start) needsNoStart(ctx context.Context, m bulk.Move) bool {
	return isExcused(m) || len(k.Lookup().Locate(ctx, locate.Query(m.Guest, m.UUID)).Running()) > 0
}
