package executor

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/engine/message"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/run"
	"virtlvm/internal/store"
)

// Cause says on whose behalf something is run; it collects the looks made for it.
type Cause struct {
	Text     string
	HookCall int64 // 0: none
	Record   bool  // looks made for it become rows

	mu      sync.Mutex
	queries []store.Query
	steps   []model.HandoffStep // see Manager.tell
	// See Manager.bootDeadline and byItself. Both are set at the first question.
	bootDeadline time.Time
	autostart    bool
}

type causeKey struct{}

func WithCause(ctx context.Context, c *Cause) context.Context {
	return context.WithValue(ctx, causeKey{}, c)
}

func CauseOf(ctx context.Context) *Cause {
	c, _ := ctx.Value(causeKey{}).(*Cause)
	if c == nil {
		c = &Cause{Text: "reconcile"}
	}
	return c
}

// BootWait returns the deadline for waiting on boot, and whether the cause may be an autostart. The first call
// determines both.
func (c *Cause) BootWait(deadline time.Time, earlyBoot bool) (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bootDeadline.IsZero() {
		c.bootDeadline, c.autostart = deadline, c.HookCall != 0 && earlyBoot
	}
	return c.bootDeadline, c.autostart
}

func (c *Cause) TakeQueries() []store.Query {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queries
	c.queries = nil
	return q
}

func (c *Cause) AddStep(s model.HandoffStep) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, s)
}

// TakeSteps are the steps that have not been written yet.
func (c *Cause) TakeSteps() []model.HandoffStep {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.steps
	c.steps = nil
	return s
}

// Recorder is a Runner for commands that only look: each run on behalf of a hook call or
// an operator becomes a row of the journal when that call ends. The periodic looks are
// not recorded, they would drown it.
type Recorder struct {
	Runner run.Runner
	Now    func() time.Time
	BootID string
	// Timeout of one look; nil: the runner's default.
	Timeout func() time.Duration
}

// Run implements run.Runner.
func (r Recorder) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	if r.Timeout != nil && cmd.Timeout == 0 {
		cmd.Timeout = r.Timeout()
	}
	c, ok := ctx.Value(causeKey{}).(*Cause)
	if !ok || !c.Record {
		return r.Runner.Run(ctx, cmd)
	}
	started := r.Now()
	res, err := r.Runner.Run(ctx, cmd)
	q := store.Query{
		Intent:   store.Intent{Kind: "query", Argv: cmd.Argv(), HookCall: c.HookCall, Cause: c.Text, BootID: r.BootID},
		Result:   store.Result{State: model.StateCompleted, ExitCode: res.ExitCode, Stderr: message.Clip(lvm.Messages(string(res.Stderr)))},
		Started:  started,
		Duration: res.Duration,
	}
	if err != nil {
		q.State, q.Error = model.StateFailed, err.Error()
	}
	c.mu.Lock()
	c.queries = append(c.queries, q)
	c.mu.Unlock()
	return res, err
}
