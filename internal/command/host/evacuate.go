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
	"virtlvm/internal/cluster/departure"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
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

// request returns the command's entry on the board, or nil.
func (p evacuatePlan) request(c command.Command, b *departure.Board) *departure.Departure {
	if d := b.Departures[p.Host]; d != nil && d.Request == c.Key {
		return d
	}
	return nil
}

// asking reports whether the command still wants a host to begin.
func (k evacuate) asking(c command.Command) bool {
	return c.Cancelled == "" && !c.Rebooted && k.Now().Sub(c.Created) < answerTime
}

func (k evacuate) update(ctx context.Context, c command.Command, change func(*departure.Board)) error {
	vgs, err := k.OpenVGs(ctx)
	if err != nil {
		return err
	}
	return departure.Update(ctx, k.Records(), c.Key, vgs, change)
}

// Start implements deps.Command. Tend does the work.
func (evacuate) Start(context.Context, command.Command, evacuatePlan) error { return nil }

// Cancel implements deps.Command. Tend withdraws the request, unless the host has begun.
func (evacuate) Cancel(context.Context, command.Command) error { return nil }

func (k evacuate) Status(ctx context.Context, c command.Command, p evacuatePlan) (command.Status, error) {
	b, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Status{}, err
	}
	running := func(phase string) (command.Status, error) {
		return command.Status{Where: command.Running, Progress: model.Progress{Phase: phase}}, nil
	}
	switch d := p.request(c, b); {
	case k.Now().Sub(c.Created) > answerTime+time.Duration(p.Timeout)*time.Second+departure.RestartTime+reportTime:
	case d == nil && k.asking(c), d != nil && d.Phase == departure.Asked:
		return running("waiting for " + p.Host + " to answer through the shared storage")
	case d != nil && (d.Phase == departure.Begun || k.starting(ctx, c, p)):
		return running(fmt.Sprintf("%d of %d guests restarted", len(k.moved(ctx, p)), len(d.Guests)))
	}
	return command.Status{Where: command.Ended}, nil
}

// Tend implements command.Tender.
func (k evacuate) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p evacuatePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	b, err := departure.Read(ctx, k.Records())
	if err != nil {
		return err
	}
	if d := p.request(c, b); d != nil && d.Phase != departure.Asked {
		env.Do(env.Few, len(p.Guests), func(i int) { k.startAgain(ctx, c, p.Guests[i]) })
		return nil
	}
	if !k.negotiate(c, p, b) {
		return nil
	}
	return k.update(ctx, c, func(b *departure.Board) { k.negotiate(c, p, b) })
}

// negotiate posts, confirms or withdraws the request, and reports whether it has changed the board.
func (k evacuate) negotiate(c command.Command, p evacuatePlan, b *departure.Board) bool {
	other, own := b.Departures[p.Host], p.request(c, b)
	switch {
	case own != nil && own.Phase != departure.Asked:
		return false
	case !k.asking(c):
		if own != nil {
			delete(b.Departures, p.Host)
		}
		return own != nil
	case own != nil:
		unconfirmed := own.Stamp != departure.Stamp{} && len(own.Offers) == 0
		if unconfirmed {
			own.Offers = map[string][]string{k.Host: slices.Sorted(maps.Keys(own.Guests))}
		}
		return unconfirmed
	case other != nil && other.Phase == departure.Begun:
		return false
	}
	own = &departure.Departure{Phase: departure.Asked, Request: c.Key, Timeout: p.Timeout, Guests: map[string]*departure.Guest{}}
	for _, g := range p.Guests {
		if g.To != "" {
			own.Guests[g.UUID] = &departure.Guest{Name: g.Guest, Serial: g.Serial, To: g.To}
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
	return g.To != "" && now != nil && now.HA == nil && now.Run.Wanted && now.Run.End == registration.EndEvacuated
}

// moved returns the guests that run on another host.
func (k evacuate) moved(ctx context.Context, p evacuatePlan) []api.MigratedGuest {
	all := []api.MigratedGuest{}
	for _, g := range p.Guests {
		if now := k.current(ctx, g); now != nil && now.Run.Open && !now.Run.Starting && now.Run.Host.Name != p.Host {
			all = append(all, api.MigratedGuest{Guest: g.Guest, From: p.Host, To: now.Run.Host.Name})
		}
	}
	return all
}

func (k evacuate) Finish(ctx context.Context, c command.Command, p evacuatePlan, _ command.Status) (command.Verdict, error) {
	b, err := departure.Read(ctx, k.Records())
	if err != nil {
		return command.Verdict{}, err
	}
	d := p.request(c, b)
	if d != nil && d.Phase != departure.Begun {
		err = k.update(ctx, c, func(b *departure.Board) {
			if d = p.request(c, b); d != nil && d.Phase != departure.Begun {
				delete(b.Departures, p.Host)
			}
		})
	}
	if ctx.Err() != nil {
		return command.Verdict{}, ctx.Err()
	}
	tolerate.Warn(ctx, "remove the request from the shared storage, where it expires by itself", err)
	defer k.refusals.forget(c, p)
	return k.Conclude(ctx, c.Key, k.judge(ctx, c, p, d))
}

func (k evacuate) judge(ctx context.Context, c command.Command, p evacuatePlan, d *departure.Departure) command.Verdict {
	t, left := bulk.Tally{Failed: map[string]string{}}, k.moved(ctx, p)
	for _, m := range left {
		t.Moved = append(t.Moved, bulk.Move{PlannedGuest: api.PlannedGuest{Guest: m.Guest, To: m.To}})
	}
	switch answered := d != nil && d.Phase != departure.Asked; {
	case !answered && len(left) > 0:
		return deps.NotDone("%s has not confirmed its drain%s; see 'virtlvm ha status', and repeat the command",
			p.Host, bulk.List("; restarted ", t.Destinations()))
	case !answered && (c.Cancelled != "" || c.Rebooted):
		return deps.NotDone("the request to %s was withdrawn", p.Host)
	case !answered:
		return deps.NotDone("%s has not answered through the shared storage within %s: its virtlvmd is not running; "+
			"stop its guests on its console, or power it off", p.Host, answerTime)
	}
	for name, reason := range d.Remaining {
		t.Failed[name] = cmp.Or(reason, "it has started there meanwhile")
	}
	for _, g := range p.Guests {
		if reason := k.failure(ctx, c, g, d); reason != "" {
			t.Failed[g.Guest] = reason
		}
	}
	restarted := bulk.List("; restarted ", t.Destinations())
	if len(t.Failed) > 0 {
		return deps.NotDone("%s is out of placement, but these guests were not restarted elsewhere: %s%s; %s returns it to service",
			p.Host, t.Failures(), restarted, api.Advise("virtlvm host restore %s", p.Host))
	}
	return deps.Done("%s is drained%s", p.Host, cmp.Or(restarted, "; no guest was running"))
}

// failure returns why a guest does not run on another host, or "" if it does or was stopped on purpose.
func (k evacuate) failure(ctx context.Context, c command.Command, g evacuee, d *departure.Departure) string {
	switch now := k.current(ctx, g); {
	case now == nil, !now.Run.Wanted, now.Run.Open && !now.Run.Starting && now.Run.Host.Name != g.From:
		return ""
	case g.To == "":
		return g.Reason
	case now.Run.Open && now.Run.Host.Name == g.From:
		return cmp.Or(d.Remaining[g.Guest], "it is still running there")
	case now.HA != nil:
		return "it is stopped, and its automatic restart has not succeeded yet; see 'virtlvm ha status'"
	}
	child, err := k.Commands().Children(c).Find(ctx, startKey(c, g, true))
	tolerate.Log(ctx, "find a sub-command", err)
	if child.Status == command.ChildFailed {
		return "it is stopped: " + child.Result()
	}
	if refused := k.refusals.of(c, g); child.Status == command.ChildAbsent && refused.reason != "" {
		return "it is stopped: " + refused.reason
	}
	return "it is stopped; start it with " + api.Advise("virtlvm guest start %s", g.Guest)
}

func (k evacuate) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed during the drain; see 'virtlvm list', and repeat the command", c.Executor), ctx.Err()
}

func (k evacuate) Result(ctx context.Context, _ command.Command, p evacuatePlan) any {
	return api.HostResult{Host: p.Host, Guests: k.moved(ctx, p)}
}
