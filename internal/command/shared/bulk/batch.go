// Package bulk applies one action, such as a migration, to several guests.
package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/parallel"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
)

// Batch applies an action to several guests, each with a command of its own, which survives failures as any other. An
// idempotency key ties that command to the batch, so it is submitted only once.
type Batch struct {
	locate.Locator
	Action
	// Prepare, if set, precedes each round of submissions. It must be repeatable.
	Prepare func(context.Context, command.Command, Plan) error
	// refused maps the keys of commands that were not accepted to the reason. A restarted daemon tries them again.
	refused *sync.Map
}

// New returns a batch without a preparation.
func New(c locate.Locator, a Action) Batch {
	return Batch{Locator: c, Action: a, refused: &sync.Map{}}
}

// Action is what a batch does with each guest.
type Action struct {
	Noun, Verb, Ongoing, Past string
	Request                   func(Plan, Move) api.CommandRequest
	// Retries reports whether a failure is followed by a second attempt. Unless Together is set, those run one at a time.
	Retries  func(Plan) bool
	Together bool
	// Burst, if set, limits the submissions of one round.
	Burst int
}

// KeyOf returns the idempotency key of the current attempt at a move.
func KeyOf(c command.Command, m Move) string {
	key := "command " + c.Key + " " + m.UUID
	switch m.Retry {
	case 0:
		return key
	case 1:
		return key + " again"
	}
	return fmt.Sprint(key, " again ", m.Retry)
}

// attempt returns the current attempt at a move, and its command. That is absent if the attempt is due.
func (k Batch) attempt(ctx context.Context, c command.Command, p Plan, m Move) (Move, command.Child, error) {
	children := k.Commands().Children(c)
	child, err := children.Find(ctx, KeyOf(c, m))
	for err == nil && hasFailed(child) && k.Retries(p) {
		next := m
		next.Retry++
		var following command.Child
		following, err = children.Find(ctx, KeyOf(c, next))
		isDue := next.Retry == 1 && c.Cancelled == ""
		if following.Status == command.ChildAbsent && !isDue {
			break
		}
		m = next
		child = following
	}
	return m, child, err
}

func hasFailed(child command.Child) bool {
	return child.Status == command.ChildFailed && child.Cancelled == ""
}

// Start implements deps.Command. Tend submits the commands.
func (k Batch) Start(ctx context.Context, c command.Command, p Plan) error {
	if k.Prepare == nil {
		return nil
	}
	return k.Prepare(ctx, c, p)
}

// Status implements deps.Command.
func (k Batch) Status(ctx context.Context, c command.Command, p Plan) (command.Status, error) {
	t, err := k.Tally(ctx, c, p)
	if len(t.waiting)+len(t.active)+t.later == 0 {
		return command.Status{Where: command.Ended}, err
	}
	return command.Status{Where: command.Running, Progress: t.progress}, err
}

// Tend implements command.Tender. It fills the free places, and repeats a cancellation that crossed a submission.
func (k Batch) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p Plan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	if c.Cancelled != "" {
		return k.Cancel(ctx, c)
	}
	if p.Boot != "" && (p.Boot != k.BootID || k.Now().Sub(c.Created) > p.Deadline) {
		_, err := k.Commands().Cancel(ctx, c.ID, api.CancelRequest{}, "migration.shutdown_deadline has passed")
		return err
	}
	t, err := k.Tally(ctx, c, p)
	next, places := k.due(p, t)
	n := min(len(next), places-len(t.active), cmp.Or(k.Burst, places))
	if err != nil || n <= 0 {
		return err
	}
	unprepared := k.Start(ctx, c, p) // the daemon may have been killed before Start
	parallel.Do(n, func(i int) {
		m, err := next[i], unprepared
		if err == nil {
			err = k.submit(ctx, c, p, m)
		}
		if err != nil && ctx.Err() == nil {
			k.refused.Store(KeyOf(c, m), err)
		}
	})
	return nil
}

// sparePause separates the attempts at a move during a shutdown.
const sparePause = 15 * time.Second

// due returns the moves to submit, and how many commands may then run.
func (k Batch) due(p Plan, t Tally) (_ []Move, places int) {
	if p.Boot != "" && k.Retries(p) && len(t.active) > 0 && len(t.waiting) == 0 {
		// 'host leave' repeats the drain only after its end, which a hung guest can prevent until the deadline.
		return t.spare, p.Parallel
	}
	first := slices.DeleteFunc(slices.Clone(t.waiting), func(m Move) bool { return m.Retry > 0 })
	switch {
	case k.Together:
		return t.waiting, p.Parallel
	case len(first) > 0:
		return first, p.Parallel
	case p.Boot != "":
		return t.waiting, p.Parallel
	}
	return t.waiting, 1
}

func (k Batch) submit(ctx context.Context, c command.Command, p Plan, m Move) error {
	req := k.Request(p, m)
	if req.Kind == api.KindGuestMigrate && m.To != k.Host {
		if hello, err := api.CallHello.Do(ctx, k.Peers, m.To, api.None{}); err == nil && hello.Drained {
			return fmt.Errorf("its destination %s has been drained meanwhile", m.To)
		}
	}
	if p.Boot != "" {
		if load, err := locate.CallLoad.Do(ctx, k.Peers, m.To, api.None{}); err == nil && load.Drained {
			return fmt.Errorf("its destination %s is shutting down too", m.To)
		}
	}
	_, err := k.Commands().Children(c).Ensure(ctx, KeyOf(c, m), req)
	return err
}

// Cancel implements deps.Command.
func (k Batch) Cancel(ctx context.Context, c command.Command) error {
	var p Plan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	t, err := k.Tally(ctx, c, p)
	return errors.Join(err, k.Commands().Children(c).Cancel(ctx, t.active...))
}

// Forget drops the refusals of a batch that has ended.
func (k Batch) Forget(c command.Command, p Plan) {
	for _, m := range p.Moves {
		k.refused.Delete(KeyOf(c, m))
		m.Retry++
		k.refused.Delete(KeyOf(c, m))
	}
}
