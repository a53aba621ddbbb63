package executor

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Cause identifies the request for which work is done, and collects its queries and migration steps for the journal.
type Cause struct {
	Text     string
	HookCall int64 // 0 outside of a hook call
	Record   bool  // whether queries are journalled

	mu      sync.Mutex
	queries []journal.Query
	steps   []model.HandoffStep // not journalled yet
	// See BootWait.
	bootDeadline time.Time
	autostart    bool
}

type causeKey struct{}

// WithCause returns a context that carries a Cause.
func WithCause(ctx context.Context, c *Cause) context.Context {
	return context.WithValue(ctx, causeKey{}, c)
}

// CauseOf returns the Cause of a context, which defaults to reconciliation.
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

// TakeQueries returns and clears the queries that are not journalled yet.
func (c *Cause) TakeQueries() []journal.Query {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queries
	c.queries = nil
	return q
}

// AddStep queues a migration step for the journal.
func (c *Cause) AddStep(s model.HandoffStep) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, s)
}

// TakeSteps returns and clears the migration steps that are not journalled yet.
func (c *Cause) TakeSteps() []model.HandoffStep {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.steps
	c.steps = nil
	return s
}

// Recorder is a Runner for read-only commands. It journals those that serve a request when the request ends; periodic
// ones would flood the journal.
type Recorder struct {
	Runner run.Runner
	Now    func() time.Time
	BootID string
	// Timeout overrides the runner's default if it is not nil.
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
	q := journal.Query{
		Intent:   journal.Intent{Kind: "query", Argv: cmd.Argv(), HookCall: c.HookCall, Cause: c.Text, BootID: r.BootID},
		Result:   journal.Result{State: model.StateCompleted, ExitCode: res.ExitCode, Stderr: message.Clip(lvm.Messages(string(res.Stderr)))},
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
