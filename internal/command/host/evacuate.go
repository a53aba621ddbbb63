package host

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/engine/env"
)

const (
	// answerTime is how long a host has to notice a request. It lists the volumes, and so finds a new record, once a minute.
	answerTime = 3 * time.Minute
	// reportTime is how long that host has to report its result.
	reportTime = time.Minute
)

// evacuate implements host.evacuate. The request travels through the cluster's record, and takes effect only if this command
// confirms the host's answer. The supervisors restart the protected guests, and the command starts the others.
type evacuate struct {
	locate.Locator
	refusals *refusals
}

type evacuateRun = kind.Run[evacuatePlan]

func (k evacuate) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.EvacuateHostArgs, evacuatePlan]{
		Plan:    k.plan,
		Explain: k.explain,
		// After a cancellation, advance withdraws the request, unless the host has begun.
		Work:  kind.Always(kind.Work[evacuatePlan]{Status: k.status, WhileRunning: k.advance, Finish: k.finish}),
		Judge: k.judge,
		Result: func(ctx context.Context, r *evacuateRun) any {
			return api.HostResult{Host: r.Plan.Host, Guests: k.moved(ctx, r.Plan)}
		},
	})
}

// request returns the command's entry on the board, or nil.
func (p evacuatePlan) request(c command.Command, b *failoverstate.State) *failoverstate.Departure {
	if d := b.Departures[p.Host]; d != nil && d.Request == c.Key {
		return d
	}
	return nil
}

// asking reports whether the command still wants a host to begin.
func (k evacuate) asking(c command.Command) bool {
	return c.Cancelled == "" && !c.Rebooted && k.Now().Sub(c.Created) < answerTime
}

func (k evacuate) update(ctx context.Context, c command.Command, change func(*failoverstate.State)) error {
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return err
	}
	return failoverstate.Update(ctx, k.Records(), c.Key, vgs, change)
}

func (k evacuate) status(ctx context.Context, r *evacuateRun) (command.Status, error) {
	p := r.Plan
	b, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return command.Status{}, err
	}
	ended := command.Status{State: command.Ended}
	running := func(phase string) command.Status {
		return command.Status{State: command.Running, Progress: model.Progress{Phase: phase}}
	}

	limit := answerTime + time.Duration(p.Timeout)*time.Second + failoverstate.RestartTime + reportTime
	if k.Now().Sub(r.Created) > limit {
		return ended, nil
	}
	d := p.request(r.Command, b)
	if d == nil && !k.asking(r.Command) {
		return ended, nil
	}
	if !isAnswered(d) {
		return running("waiting for " + p.Host + " to answer through the shared storage"), nil
	}
	if d.Phase == failoverstate.Begun || k.starting(ctx, r.Command, p) {
		return running(fmt.Sprintf("%d of %d guests restarted", len(k.moved(ctx, p)), len(d.Guests))), nil
	}
	return ended, nil
}

func isAnswered(request *failoverstate.Departure) bool {
	return request != nil && request.Phase != failoverstate.Asked
}

// advance negotiates with the host, and then starts the guests that it has stopped.
func (k evacuate) advance(ctx context.Context, r *evacuateRun) error {
	p := r.Plan
	b, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return err
	}
	if isAnswered(p.request(r.Command, b)) {
		env.Do(env.Few, len(p.Guests), func(i int) { k.startAgain(ctx, r.Command, p.Guests[i]) })
		return nil
	}
	if !k.negotiate(r.Command, p, b) {
		return nil
	}
	return k.update(ctx, r.Command, func(b *failoverstate.State) { k.negotiate(r.Command, p, b) })
}

// negotiate posts, confirms or withdraws the request, and reports whether it has changed the board.
func (k evacuate) negotiate(c command.Command, p evacuatePlan, b *failoverstate.State) bool {
	other := b.Departures[p.Host]
	own := p.request(c, b)
	switch {
	case isAnswered(own):
		return false
	case !k.asking(c):
		if own != nil {
			delete(b.Departures, p.Host)
		}
		return own != nil
	case own != nil:
		unconfirmed := own.Stamp != failoverstate.Stamp{} && len(own.Offers) == 0
		if unconfirmed {
			own.Offers = map[string][]string{k.Host: slices.Sorted(maps.Keys(own.Guests))}
		}
		return unconfirmed
	case other != nil && other.Phase == failoverstate.Begun:
		return false
	}
	own = &failoverstate.Departure{Phase: failoverstate.Asked, Request: c.Key, Timeout: p.Timeout, Guests: map[string]*failoverstate.Guest{}}
	for _, g := range p.Guests {
		if g.To != "" {
			own.Guests[g.UUID] = &failoverstate.Guest{Name: g.Guest, Serial: g.Serial, To: g.To}
		}
	}
	b.Departures[p.Host] = own
	return true
}

// current reads the record of a guest again. It returns nil if the guest is no longer registered.
func (k evacuate) current(ctx context.Context, g evacuee) *registration.Guest {
	e, _ := k.Registry.Lookup(g.UUID)
	tolerate.Log(ctx, "read a guest record again", k.Registry.Reread(ctx, e.Volume.VG, g.UUID)) // otherwise the last known record applies
	e, _ = k.Registry.Lookup(g.UUID)
	return e.Guest
}

// unattended reports whether the host has stopped a guest that no supervisor restarts.
func (k evacuate) unattended(ctx context.Context, g evacuee) bool {
	now := k.current(ctx, g)
	if g.To == "" || now == nil {
		return false
	}
	return now.HA == nil && now.Run.Wanted && now.Run.End == registration.EndEvacuated
}

// hasLeft reports whether a guest has completed its start on another host.
func hasLeft(g *registration.Guest, host string) bool {
	return g.Run.Open && !g.Run.Starting && g.Run.Host.Name != host
}

// moved returns the guests that run on another host.
func (k evacuate) moved(ctx context.Context, p evacuatePlan) []api.MigratedGuest {
	all := []api.MigratedGuest{}
	for _, g := range p.Guests {
		now := k.current(ctx, g)
		if now != nil && hasLeft(now, p.Host) {
			all = append(all, api.MigratedGuest{Guest: g.Guest, From: p.Host, To: now.Run.Host.Name})
		}
	}
	return all
}

func (k evacuate) finish(ctx context.Context, r *evacuateRun) error {
	p := r.Plan
	b, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return err
	}
	d := p.request(r.Command, b)
	if isRemovable(d) {
		err = k.update(ctx, r.Command, func(b *failoverstate.State) {
			d = p.request(r.Command, b)
			if isRemovable(d) {
				delete(b.Departures, p.Host)
			}
		})
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	tolerate.Warn(ctx, "remove the request from the shared storage, where it expires by itself", err)
	defer k.refusals.forget(r.Command, p)
	return k.conclude(ctx, r, d)
}

// isRemovable reports whether a request exists, and its host is not working on it.
func isRemovable(request *failoverstate.Departure) bool {
	return request != nil && request.Phase != failoverstate.Begun
}

// conclude determines the outcome from the last state of the request, which may be nil.
func (k evacuate) conclude(ctx context.Context, r *evacuateRun, d *failoverstate.Departure) error {
	p := r.Plan
	t := bulk.Tally{Failed: map[string]string{}}
	for _, m := range k.moved(ctx, p) {
		t.Moved = append(t.Moved, bulk.Move{PlannedGuest: api.PlannedGuest{Guest: m.Guest, To: m.To}})
	}
	bulk.NoteList(r.Attempt, "restarted ", t.Destinations())
	if !isAnswered(d) {
		return unanswered(r, t)
	}

	for name, reason := range d.Remaining {
		t.Failed[name] = cmp.Or(reason, "it has started there meanwhile")
	}
	for _, g := range p.Guests {
		if reason := k.failure(ctx, r.Command, g, d); reason.Message != "" {
			t.Failed[g.Guest] = reason.Message
			t.Remedies = append(t.Remedies, reason.Remedies...)
		}
	}
	if len(t.Failed) > 0 {
		r.Note("%s returns it to service", api.Advise("virtlvm host restore %s", p.Host))
		return kind.Failed("%s is out of placement, but these guests were not restarted elsewhere: %s", p.Host, t.Failures())
	}
	if len(t.Moved) == 0 {
		r.Note("no guest was running")
	}
	return kind.Done("%s is drained", p.Host)
}

// unanswered fails a command whose request has no answer.
func unanswered(r *evacuateRun, t bulk.Tally) error {
	if len(t.Moved) > 0 {
		r.Note("see %s, and repeat the command", api.Advise("virtlvm ha status"))
		return kind.Failed("%s has not confirmed its drain", r.Plan.Host)
	}
	if r.Cancelled != "" || r.Rebooted {
		return kind.Failed("the request to %s was withdrawn", r.Plan.Host)
	}
	return kind.Failed("%s has not answered through the shared storage within %s: its virtlvmd is not running; "+
		"stop its guests on its console, or power it off", r.Plan.Host, answerTime)
}

// failure returns why a guest does not run on another host, or nothing if it does or was stopped on purpose.
func (k evacuate) failure(ctx context.Context, c command.Command, g evacuee, d *failoverstate.Departure) api.Text {
	now := k.current(ctx, g)
	switch {
	case now == nil, !now.Run.Wanted, hasLeft(now, g.From):
		return api.Text{}
	case g.To == "":
		return api.Text{Message: g.Reason}
	case now.Run.Open && now.Run.Host.Name == g.From:
		return api.Text{Message: cmp.Or(d.Remaining[g.Guest], "it is still running there")}
	case now.HA != nil:
		return api.Textf("it is stopped, and its automatic restart has not succeeded yet; see %s", api.Advise("virtlvm ha status"))
	}
	child, err := k.Commands().Children(c).Find(ctx, startKey(c, g, true))
	tolerate.Log(ctx, "find a sub-command", err)
	if child.Status == command.ChildFailed {
		return api.Textf("it is stopped: %s", child.Text())
	}
	refused := k.refusals.of(c, g)
	if child.Status == command.ChildAbsent && refused.reason.Message != "" {
		return api.Textf("it is stopped: %s", refused.reason)
	}
	return api.Textf("it is stopped; start it with %s", api.Advise("virtlvm guest start %s", g.Guest))
}

func (evacuate) judge(ctx context.Context, r *evacuateRun) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return kind.Failed("%s failed during the drain; see %s, and repeat the command", r.Executor, api.Advise("virtlvm list"))
}
