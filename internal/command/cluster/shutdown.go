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
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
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
			a, executor := api.StopArgs{Guest: m.Guest, Timeout: p.Timeout}, ""
			if m.Retry > 0 {
				a.Force, a.Timeout = true, 0
			}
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
			k.listed.Store(c.Key, k.list(ctx, c, p.Moves)) // a failure must not prevent the stops; Finish tries again
		}
		return ctx.Err()
	}
	return k
}

func (shutdown) Place(context.Context, api.ShutdownArgs) (string, error) { return "", nil }

func (k shutdown) Plan(ctx context.Context, a api.ShutdownArgs) (command.Plan, error) {
	const parallelPerHost = 32
	if err := deps.CheckShutdownTimeout(a.Timeout); err != nil {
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
		if m.Guest, m.From, m.Reason = c.Name, c.Host, fmt.Sprint("priority ", m.Stage); !m.Persistent {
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

// Finish implements deps.Command. The shutdown has succeeded only if no host has a guest left.
func (k shutdown) Finish(ctx context.Context, c command.Command, p bulk.Plan, _ command.Status) (command.Verdict, error) {
	t, err := k.Tally(ctx, c, p)
	if err != nil {
		return command.Verdict{}, err
	}
	next := "'virtlvm cluster start' starts the guests again"
	all := takeCensus(view.New(ctx), k.Deps)
	unlisted := k.restartedBeforeStop(t.Moved, all)
	if failure, tried := k.listed.LoadAndDelete(c.Key); !tried || failure != nil {
		unlisted = slices.Concat(p.Moves, unlisted)
	}
	if err := k.list(ctx, c, unlisted); err != nil {
		api.Warn(ctx, api.WarnOther, "", "the list of guests was not stored (%v)", err)
		next = "start each guest yourself" + bulk.List(": ", names(t.Moved))
	}
	left := bulk.Tally{Failed: map[string]string{}}
	for _, m := range k.active(all) {
		// If libvirt's hook names no reason, as on Debian 12, the guest's host stores the stop only some seconds later.
		stopped := m.From == "" && slices.ContainsFunc(t.Moved, func(o bulk.Move) bool { return o.UUID == m.UUID })
		if stopped && k.Registry.SetStopped(ctx, m.UUID) == nil {
			continue
		}
		label := p.Label(m.Guest, m.UUID)
		left.Failed[label] = cmp.Or(t.Failed[label], "it was started during the shutdown")
	}
	for host, err := range all.Silent {
		left.Failed["those of "+host] = api.OneLine(err.Error())
	}
	k.Forget(c)
	if len(left.Failed) > 0 {
		return deps.NotDone("these guests may still be running: %s; repeat the command before you power off the hosts; %s",
			left.Failures(), next), ctx.Err()
	}
	forced := slices.DeleteFunc(t.Moved, func(m bulk.Move) bool { return m.Retry == 0 })
	if len(forced) > 0 {
		api.Warn(ctx, api.WarnOther, "", "these guests did not shut down, and may need a file system check%s", bulk.List(": ", names(forced)))
	}
	return deps.Done("no guest is running, and the hosts can be powered off%s%s; %s",
		bulk.List("; stopped ", names(p.Moves)), bulk.List("; powered off by force: ", names(forced)), next), ctx.Err()
}

func names(moves []bulk.Move) (all []string) {
	for _, m := range moves {
		all = append(all, m.Guest)
	}
	return all
}

func (k shutdown) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	all := takeCensus(ctx, k.Deps)
	moves := k.active(all)
	if len(moves)+len(all.Silent) > 0 {
		return deps.NotDone("%s failed during the shutdown%s; repeat the command",
			c.Executor, bulk.List(", and these guests are not stopped: ", names(moves))), nil
	}
	return deps.Done("no guest is running"), nil
}
