// Package executor runs LVM commands and peer calls. It serializes changes per VG and journals each intent before its
// effect.
package executor

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Executor runs commands and requests, and journals their intent and result.
type Executor struct {
	Deps

	mu        sync.Mutex
	own       map[int64]bool // unfinished journal rows of this daemon
	beginning int            // rows that are being written and are not in own yet
}

// Deps lists the dependencies of Executor.
type Deps struct {
	*env.Env
	Signals  *env.Signals
	Holds    *hold.Table
	Health   *health.Board
	Activity *Activity
	Queues   *Queues
	Journal  env.Journal
	Runner   run.Runner
	Alive    func(pid int, start uint64) bool
	Find     func(argv []string) []run.Process
	// Explain is locking.Contention.Explain.
	Explain func(ctx context.Context, vg string, err error) error
	// CheckExpiry is expiry.Guard.Check. It is optional.
	CheckExpiry func(ctx context.Context, mode model.LockMode, vols []model.Volume) error
}

// NewExecutor returns an initialized Executor.
func NewExecutor(d Deps) *Executor {
	return &Executor{Deps: d, own: map[int64]bool{}}
}

// Effect is one run of a command that changes state.
type Effect struct {
	ID      int64 // 0 if it could not be journalled
	Kind    string
	cause   string
	vg      string
	targets []model.Volume
	Res     run.Result
	Err     error // typed, see lvm.Classify
}

// Journalling selects whether a command may run when the journal fails: a release may, a start may not.
type Journalling bool

// The values of Journalling.
const (
	Journalled Journalling = true
	BestEffort Journalling = false
)

// volumesPerTimeout is the number of volumes for which a command is given one more command timeout.
const volumesPerTimeout = 16

// MayLock fails if LVM could grant a lock on volumes of one VG that this host must not take yet.
func (ex *Executor) MayLock(ctx context.Context, mode model.LockMode, vols []model.Volume) error {
	if ex.CheckExpiry == nil || mode == model.ModeOff || len(vols) == 0 {
		return nil
	}
	return ex.CheckExpiry(ctx, mode, vols)
}

// Begin journals the intent together with change, runs the command and classifies its output. The caller verifies the
// result and calls Finish. An error means that nothing was run.
func (ex *Executor) Begin(ctx context.Context, kind string, cmd run.Cmd, targets []model.Volume, change journal.HoldChange, need Journalling) (*Effect, error) {
	if err := ex.MayLock(ctx, lvm.RequestedLock(cmd), targets); err != nil {
		return nil, err
	}
	c := CauseOf(ctx)
	e := &Effect{Kind: kind, cause: c.Text, targets: targets}
	if len(targets) > 0 {
		e.vg = targets[0].VG
	}
	var err error
	err = ex.Holds.WriteWith(change, func(change journal.HoldChange) error {
		e.ID, err = ex.OpenRow(ctx, journal.Intent{
			Kind: kind, Argv: cmd.Argv(), Targets: targets, HookCall: c.HookCall, Cause: c.Text, BootID: ex.BootID,
		}, change)
		return err
	})
	if err != nil {
		if need == Journalled {
			return nil, err
		}
		ex.Holds.MarkDirty()
		ex.Log.Error("cannot record a command in the journal; running it anyway", "command", strings.Join(cmd.Argv(), " "), "err", err)
	}
	cmd.Timeout = ex.Settings().CommandTimeout * time.Duration(1+len(targets)/volumesPerTimeout)
	if id := e.ID; id != 0 {
		cmd.OnStart = func(pid int, start uint64) {
			if err := ex.Journal.Running(ctx, id, pid, start); err != nil {
				ex.Log.Warn("cannot record the pid of a command", "command_id", id, "err", err)
			}
		}
	}
	ex.Activity.Begin(targets)
	began := ex.Now()
	ex.Queues.touch(e.vg, kind == "deactivate")
	done := api.WaitingFor(ctx, cmd.Name+" on "+cmp.Or(strings.Join(model.Names(targets), ", "), ex.Host))
	res, rerr := ex.Runner.Run(ctx, cmd)
	done()
	ex.Queues.touch(e.vg, kind == "deactivate")
	e.Res = res
	e.Err = lvm.Classify(cmd, res, rerr)
	if e.vg != "" && lvm.MayBeContended(e.Err) {
		e.Err = ex.Explain(ctx, e.vg, e.Err)
	}
	if te, ok := errors.AsType[*run.TimeoutError](rerr); ok {
		ex.Queues.MarkStuck(e.vg, te, began)
		go func() { // once it exits, its row is resolved as an orphan
			<-te.Done
			ex.Activity.End(targets)
			ex.CloseRow(e.ID)
			ex.Signals.Kick()
		}()
	}
	ex.Log.Info("ran", "command", strings.Join(cmd.Argv(), " "), "command_id", e.ID, "cause", c.Text,
		"exit_code", res.ExitCode, "duration", res.Duration, "err", e.Err)
	return e, nil
}

// TimedOut reports whether the command's outcome is unknown.
func (e *Effect) TimedOut() bool {
	var te *run.TimeoutError
	return errors.As(e.Err, &te)
}

// Finish journals the result of an effect. done is the verified outcome, regardless of the exit code.
func (ex *Executor) Finish(ctx context.Context, e *Effect, done bool, outcome string) {
	if !e.TimedOut() {
		ex.Activity.End(e.targets)
	}
	r := journal.Result{State: model.StateFailed, ExitCode: e.Res.ExitCode, Stderr: message.Clip(lvm.Messages(string(e.Res.Stderr))), Outcome: outcome}
	if e.Err != nil {
		r.Error = e.Err.Error()
	}
	switch {
	case done:
		r.State = model.StateCompleted
	case e.TimedOut():
		r.State, r.ExitCode = model.StateTimedOut, -1
	case e.Err == nil:
		r.Error = "exit code 0, but the volumes are not in the requested state"
	}
	ex.Health.CountChange(e.Kind, e.cause, r.State)
	if e.ID == 0 {
		return
	}
	if !e.TimedOut() {
		defer ex.CloseRow(e.ID)
	}
	if err := ex.Journal.Finish(ctx, e.ID, r, journal.HoldChange{}); err != nil {
		ex.Holds.MarkDirty()
		ex.Log.Error("cannot record the result of a command", "command_id", e.ID, "err", err)
	}
}

// OpenRow journals an intent. The row is not treated as an orphan until CloseRow.
func (ex *Executor) OpenRow(ctx context.Context, in journal.Intent, change journal.HoldChange) (id int64, err error) {
	ex.mu.Lock()
	ex.beginning++
	ex.mu.Unlock()
	id, err = ex.Journal.Begin(ctx, in, change)
	ex.mu.Lock()
	defer ex.mu.Unlock()
	ex.beginning--
	if err == nil {
		ex.own[id] = true
	}
	return id, err
}

// CloseRow ends the ownership that OpenRow began.
func (ex *Executor) CloseRow(id int64) {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	delete(ex.own, id)
}

// KindOf returns the kind of any error from the lower layers.
func KindOf(err error) api.Kind {
	var k interface{ Kind() api.Kind }
	if errors.As(err, &k) {
		return k.Kind()
	}
	if _, ok := errors.AsType[*run.TimeoutError](err); ok {
		return api.KindUnknown
	}
	if _, ok := errors.AsType[*run.NotFoundError](err); ok {
		return api.KindLocking
	}
	return api.KindOf(err)
}

// AbortResult returns the journal result of a libvirt abort call.
func AbortResult(err error) journal.Result {
	if err != nil {
		return journal.Result{State: model.StateFailed, ExitCode: -1, Error: api.OneLine(err.Error())}
	}
	return journal.Result{State: model.StateCompleted}
}
