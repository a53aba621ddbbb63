package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/schedule"
)

// A refused start is requested so often, over about two minutes. The pause doubles after each refusal.
const (
	startRequests   = 7
	firstStartPause = 2 * time.Second
)

// refusal is the latest of the refused starts of one guest.
type refusal struct {
	count  int
	next   time.Time // of the next request
	reason api.Text
}

func (r refusal) isFinal() bool { return r.count >= startRequests }

// refusals has a refusal by bulk.GuestKey. The journal has no row for a refused request, so a restarted daemon counts anew.
type refusals struct{ byKey sync.Map }

func (r *refusals) of(c command.Command, g evacuee) refusal {
	stored, _ := r.byKey.Load(bulk.GuestKey(c, g.UUID))
	last, _ := stored.(refusal)
	return last
}

func (r *refusals) add(c command.Command, g evacuee, now time.Time, why error) {
	earlier := r.of(c, g).count
	latest := refusal{count: earlier + 1, next: now.Add(firstStartPause << earlier), reason: command.OneLine(api.Textf("%v", why))}
	r.byKey.Store(bulk.GuestKey(c, g.UUID), latest)
}

func (r *refusals) forget(c command.Command, p evacuatePlan) {
	for _, g := range p.Guests {
		r.byKey.Delete(bulk.GuestKey(c, g.UUID))
	}
}

func startKey(c command.Command, g evacuee, again bool) string {
	key := bulk.GuestKey(c, g.UUID)
	if again {
		return schedule.AttemptKey(key, 1)
	}
	return key
}

// starts returns the start on the planned host, and the one on any host. An unknown one counts as absent.
func (k evacuate) starts(ctx context.Context, c command.Command, g evacuee) (first, last command.Child) {
	children := k.Commands().Children(c)
	first, err := children.Find(ctx, startKey(c, g, false))
	tolerate.Log(ctx, "find a sub-command", err)
	last, err = children.Find(ctx, startKey(c, g, true))
	tolerate.Log(ctx, "find a sub-command", err)
	return first, last
}

// startAgain tries the planned host, and then any. It repeats a refused start, which schedule.Scheduler would not: a host
// records the end of a run before it releases the volumes, and a start is refused while a silent host still locks them.
func (k evacuate) startAgain(ctx context.Context, c command.Command, g evacuee) {
	refused := k.refusals.of(c, g)
	if refused.isFinal() || k.Now().Before(refused.next) {
		return
	}
	first, last := k.starts(ctx, c, g)
	needsStart := last.Status == command.ChildAbsent && (first.Status == command.ChildAbsent || first.Status == command.ChildFailed)
	if !needsStart || !k.unattended(ctx, g) {
		return
	}
	if k.StoppedDuring(ctx, c, g.Guest) {
		k.refusals.add(c, g, k.Now(), errors.New("'virtlvm guest stop' was run for it"))
		return
	}

	children := k.Commands().Children(c)
	startOn := func(host string) api.CommandRequest {
		return command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: g.Guest, On: host})
	}
	first, err := children.Ensure(ctx, startKey(c, g, false), startOn(g.To))
	if err == nil && first.Status != command.ChildFailed {
		return
	}
	if _, err := children.Ensure(ctx, startKey(c, g, true), startOn("")); err != nil {
		k.refusals.add(c, g, k.Now(), err)
	}
}

// starting reports whether a start is running or still to be tried.
func (k evacuate) starting(ctx context.Context, c command.Command, p evacuatePlan) bool {
	return slices.ContainsFunc(p.Guests, func(g evacuee) bool {
		first, last := k.starts(ctx, c, g)
		if first.Status == command.ChildRunning || last.Status == command.ChildRunning {
			return true
		}
		return last.Status == command.ChildAbsent && !k.refusals.of(c, g).isFinal() && k.unattended(ctx, g)
	})
}
