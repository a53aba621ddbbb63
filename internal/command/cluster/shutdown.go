package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
)

// shutdown implements cluster.shutdown. Each stop is deliberate, so nothing restarts the guest.
type shutdown struct {
	bulk.Batch
	listed *sync.Map // the result of storing the roster, by the key of the command
}

func newShutdown(c locate.Locator) shutdown {
	k := shutdown{listed: &sync.Map{}, Batch: bulk.New(c, bulk.Action{
		Noun: "shutdown", Verb: "stop", Ongoing: "stopping", Past: "stopped",
		Request: func(p bulk.Plan, m bulk.Move) api.CommandRequest {
			a := api.StopArgs{Guest: m.Guest, Timeout: p.Timeout}
			if m.Retry > 0 {
				a.Force = true
				a.Timeout = 0
			}
			var executor string
			if slices.ContainsFunc(p.Moves, func(o bulk.Move) bool { return o.Guest == m.Guest && o.UUID != m.UUID }) {
				executor = m.From
			}
			return command.NewRequest(api.KindGuestStop, executor, a)
		},
		Retries: func(p bulk.Plan) bool { return p.Force }, Together: true,
	})}
	k.Prepare = func(ctx context.Context, c command.Command, p bulk.Plan) error {
		if c.Rebooted { // the guests may have been started on purpose since
			return fmt.Errorf("%s was restarted during the shutdown", k.Host)
		}
		if _, tried := k.listed.Load(c.Key); !tried {
			k.listed.Store(c.Key, k.list(ctx, c, p.Moves)) // a failure must not prevent the stops; conclude tries again
		}
		return ctx.Err()
	}
	return k
}

func (k shutdown) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ShutdownArgs, bulk.Plan]{
		Plan:    k.plan,
		Explain: k.Explain,
		Work:    kind.Always(k.Work(k.conclude)),
		Judge:   k.judge,
		Result:  k.Result,
	})
}

func (k shutdown) plan(ctx context.Context, a api.ShutdownArgs) (command.Plan, error) {
	const parallelPerHost = 32
	if err := refuse.InvalidShutdownTimeout(a.Timeout); err != nil {
		return command.Plan{}, err
	}
	all := takeCensus(ctx, k.Deps)
	silent := all.Silent
	warnSilent(ctx, silent)
	moves := k.withStarts(k.active(all), all)
	p := bulk.Plan{Host: k.Host, Parallel: parallelPerHost * len(k.LiveHosts(ctx).Names), Timeout: a.Timeout, Force: a.Force, Moves: moves}
	for _, host := range slices.Sorted(maps.Keys(silent)) {
		p.Notes = append(p.Notes, fmt.Sprintf("the guests of %s cannot be listed: %s", host, api.OneLine(silent[host].Error())))
	}
	return p.CommandPlan()
}

// active returns the guests that run or would be restarted, in the order in which they stop.
func (k shutdown) active(all census) []bulk.Move {
	byUUID := map[string]bulk.Move{}
	for _, e := range k.Registry.Entries() {
		if e.Guest != nil && e.Guest.HA != nil && e.Guest.Run.Wanted {
			row := api.PlannedGuest{Guest: e.Name, Reason: "its automatic restart is cancelled"}
			byUUID[e.UUID] = bulk.Move{PlannedGuest: row, UUID: e.UUID, Stops: true, Persistent: true, Stage: math.MinInt32}
		}
	}
	for _, c := range all.Copies {
		if !c.Running() {
			continue
		}
		e, registered := k.Registry.Lookup(c.UUID)
		m := bulk.Move{UUID: cmp.Or(c.UUID, c.Name), Stops: true, Persistent: c.Defined || registered, Stage: e.Policy().Priority}
		m.Guest = c.Name
		m.From = c.Host
		m.Reason = fmt.Sprint("priority ", m.Stage)
		if !m.Persistent {
			m.Reason += "; it is transient, so it cannot be started again"
		}
		byUUID[m.UUID] = m
	}
	return slices.SortedFunc(maps.Values(byUUID), byStage)
}

// withStarts returns a copy of moves with the latest starts of their guests.
func (k shutdown) withStarts(moves []bulk.Move, all census) []bulk.Move {
	moves = slices.Clone(moves)
	for i, m := range moves {
		moves[i].Starts = latestStarts(k.Deps, m.UUID, all.byUUID[m.UUID])
	}
	return moves
}

// restartedBeforeStop returns the guests whose start was in progress when they were listed, or came before their turn, with that start.
// They belong on the list all the same.
func (k shutdown) restartedBeforeStop(stopped []bulk.Move, all census) (restarted []bulk.Move) {
	for i, m := range k.withStarts(stopped, all) {
		isRunning := slices.ContainsFunc(all.byUUID[m.UUID], lookup.Copy.Running)
		if !isRunning && !maps.EqualFunc(m.Starts, stopped[i].Starts, time.Time.Equal) {
			restarted = append(restarted, m)
		}
	}
	return restarted
}

func byStage(a, b bulk.Move) int {
	return cmp.Or(cmp.Compare(a.Stage, b.Stage), cmp.Compare(a.Guest, b.Guest))
}

// list adds the guests to those of an earlier shutdown, so that a repetition loses none.
func (k shutdown) list(ctx context.Context, c command.Command, moves []bulk.Move) error {
	if len(moves) == 0 {
		return nil
	}
	return updateRoster(ctx, k.Deps, c, func(guests map[string]stoppedGuest) {
		for _, m := range moves {
			if m.Persistent {
				guests[m.UUID] = stoppedGuest{Name: m.Guest, Host: m.From, Time: c.Created.UTC(), Starts: m.Starts}
			}
		}
	})
}

// conclude reports a success only if no host has a guest left.
func (k shutdown) conclude(ctx context.Context, r *bulk.Run, t bulk.Tally) error {
	all := takeCensus(view.New(ctx), k.Deps)
	unstored := k.completeList(ctx, r, t, all)
	if unstored != nil {
		api.Warn(ctx, api.WarnOther, "", "the list of guests was not stored (%v)", unstored)
	}
	noteNextStep := func() {
		if unstored != nil {
			r.Note("start each guest yourself%s", bulk.List(": ", names(t.Moved)))
			return
		}
		r.Note("%s starts the guests again", api.Advise("virtlvm cluster start"))
	}

	left := k.leftRunning(ctx, r.Plan, t, all)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if len(left.Failed) > 0 {
		noteNextStep()
		return kind.Failed("these guests may still be running: %s; repeat the command before you power off the hosts", left.Failures())
	}

	forced := names(slices.DeleteFunc(slices.Clone(t.Moved), func(m bulk.Move) bool { return m.Retry == 0 }))
	if len(forced) > 0 {
		api.Warn(ctx, api.WarnOther, "", "these guests did not shut down, and may need a file system check%s", bulk.List(": ", forced))
	}
	bulk.NoteList(r.Attempt, "stopped ", names(r.Plan.Moves))
	bulk.NoteList(r.Attempt, "powered off by force: ", forced)
	noteNextStep()
	return kind.Done("no guest is running, and the hosts can be powered off")
}

// completeList stores what the roster still lacks.
func (k shutdown) completeList(ctx context.Context, r *bulk.Run, t bulk.Tally, all census) error {
	unlisted := k.restartedBeforeStop(t.Moved, all)
	failure, tried := k.listed.LoadAndDelete(r.Key)
	if !tried || failure != nil {
		unlisted = slices.Concat(r.Plan.Moves, unlisted)
	}
	return k.list(ctx, r.Command, unlisted)
}

// leftRunning returns the guests that may still run, as failures.
func (k shutdown) leftRunning(ctx context.Context, p bulk.Plan, t bulk.Tally, all census) bulk.Tally {
	left := bulk.Tally{Failed: map[string]string{}, Remedies: t.Remedies}
	for _, m := range k.active(all) {
		// If libvirt's hook names no reason, as on Debian 12, the guest's host stores the stop only some seconds later.
		stopped := m.From == "" && contains(t.Moved, m)
		if stopped && k.Registry.SetStopped(ctx, m.UUID) == nil {
			continue
		}
		label := p.Label(m.Guest, m.UUID)
		left.Failed[label] = cmp.Or(t.Failed[label], "it was started during the shutdown")
	}
	for host, err := range all.Silent {
		left.Failed["those of "+host] = api.OneLine(err.Error())
	}
	return left
}

func names(moves []bulk.Move) (all []string) {
	for _, m := range moves {
		all = append(all, m.Guest)
	}
	return all
}

func (k shutdown) judge(ctx context.Context, r *bulk.Run) error {
	all := takeCensus(ctx, k.Deps)
	moves := k.active(all)
	if len(moves)+len(all.Silent) > 0 {
		return kind.Failed("%s failed during the shutdown%s; repeat the command",
			r.Executor, bulk.List(", and these guests are not stopped: ", names(moves)))
	}
	return kind.Done("no guest is running")
}
