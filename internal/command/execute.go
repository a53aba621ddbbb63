package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/operation"
	"virtlvm/internal/base/view"
	"virtlvm/internal/journal"
)

// execute takes a command that runs on this host one step further.
func (m *Manager) execute(ctx context.Context, e journal.Entry) (pause time.Duration, keep bool) {
	leave, alone := m.enter(keyOf(e))
	if !alone {
		return lookPause, true
	}
	defer leave()
	ctx = m.trackWaits(withCaller(ctx, CallerIn(e.Cause).atWork()), e)
	ctx = WithPlanner(ctx, journalled{m, e})
	ctx = operation.With(ctx, m.operationOf(e.ID))
	wasDown := e.BootID != m.BootID // this host, since the command was accepted
	switch {
	case e.State == model.StateStarted && wasDown:
		// Somebody else may have found out by now, and have told, that it has failed.
		return m.end(ctx, e, Verdict{Outcome: NotDone, Reason: "the host shut down before the command started; nothing was changed"})
	case e.State == model.StateDangled && wasDown && !e.Backend: // see mustWait
		m.tryMove(ctx, e, model.StateInterrupted, "this host was restarted", func(e *journal.Entry) {
			e.Attempts = 0
			e.Next = time.Time{}
		})
		return 0, true
	}
	switch e.State {
	case model.StateStarted:
		return m.begin(ctx, e)
	case model.StateProcessing, model.StateBackend, model.StateDangled:
		return m.poll(ctx, e, nil)
	case model.StateReconcileSkip:
		return 0, false // until a person decides
	}
	return m.reconcileLocally(ctx, e)
}

// begin starts the work of an accepted command. The state is written first: a crash from
// then on leaves a command that is looked at, not one that is begun a second time.
func (m *Manager) begin(ctx context.Context, e journal.Entry) (time.Duration, bool) {
	kind, known := m.Kinds[e.Kind]
	position, err := m.position(ctx, e)
	if err != nil {
		m.Log.Error("cannot read the queue of a command; will retry", "command_id", e.ID, "err", err)
		return lookPause, true
	}
	now := m.Now()
	switch {
	case !known:
		reason := "this virtlvmd does not support the command type " + e.Kind + "; nothing was changed"
		return m.end(ctx, e, Verdict{Outcome: NotDone, Reason: reason})
	case e.Cancelled != "":
		return m.end(ctx, e, Verdict{Outcome: NotDone, Reason: "the command had not started"})
	case position.waits():
		return m.waitInQueue(ctx, e, position)
	case now.Sub(position.moved) > beginWithin || m.overdue(e):
		return m.end(ctx, e, Failure("the command expired before it started because virtlvmd was not running; nothing was changed"))
	}
	if err := m.permitStart(ctx, e); err != nil {
		if ctx.Err() != nil {
			return 0, true // the next daemon asks again
		}
		return m.end(ctx, e, Failure("nothing was changed: %v", err))
	}
	next := model.StateProcessing
	if e.Backend {
		next = model.StateBackend
	}
	e, err = m.move(ctx, e, next, "started", nil)
	if err != nil {
		return lookPause, true
	}
	if e.Cancelled != "" { // in the last moment
		return m.end(ctx, e, Verdict{Outcome: NotDone, Reason: "the command had not started"})
	}
	viewing := view.Ensure(m.takeCarried(ctx, e.ID))
	if !e.Backend { // Finish follows at once; after a job, it must read everything again
		ctx = viewing
	}
	within, cancel := context.WithTimeout(viewing, e.Deadline.Sub(now))
	defer cancel()
	err = kind.Start(within, m.command(e))
	m.untold(e.ID)
	if ctx.Err() != nil {
		return 0, true // the next daemon looks
	}
	if err != nil {
		m.Log.Warn("cannot start a command", "command_id", e.ID, "kind", e.Kind, "err", err)
	}
	stored, unread := m.Journal.Entry(ctx, e.ID)
	if unread != nil {
		m.Log.Error("cannot read a command; will retry", "command_id", e.ID, "err", unread)
		return lookPause, true
	}
	e.Plan = stored.Plan // Start may have amended it
	return m.poll(ctx, e, err)
}

// poll looks at a command whose work has begun.
func (m *Manager) poll(ctx context.Context, e journal.Entry, began error) (time.Duration, bool) {
	m.repeatCancel(ctx, e)
	v, s, err := m.judge(ctx, e, began)
	switch {
	case ctx.Err() != nil:
		return 0, true
	case err == nil && v.Outcome != NotYet:
		return m.end(ctx, e, v)
	case v.Running:
		return m.onRunning(ctx, e, s)
	}
	return m.onUnknown(ctx, e, reasonOf(v, err))
}

// judge makes one attempt at a verdict. A failure has the first cause that any attempt has met.
func (m *Manager) judge(ctx context.Context, e journal.Entry, began error) (Verdict, Status, error) {
	v, s, err := m.attemptVerdict(ctx, e, began)
	return m.keepFirstCause(e, v, s, began, err), s, err
}

// attemptVerdict looks where the work stands and lets the kind finish what has ended.
func (m *Manager) attemptVerdict(ctx context.Context, e journal.Entry, began error) (Verdict, Status, error) {
	kind, known := m.Kinds[e.Kind]
	if !known {
		return Verdict{}, Status{State: Unknown}, fmt.Errorf("this virtlvmd does not support the command type %s", e.Kind)
	}
	e, err := m.planAgain(ctx, kind, e)
	if err != nil {
		return Verdict{}, Status{State: Unknown}, err
	}
	s, err := m.look(ctx, kind, e)
	if err != nil {
		return Verdict{}, Status{State: Unknown}, err
	}
	s.StartErr = began
	switch s.State {
	case Running:
		m.note(ctx, e, s.Progress)
		m.whileRunning(ctx, kind, e, s)
		return Verdict{Outcome: NotYet, Reason: "still running", Running: true}, s, nil
	case Ended, Gone:
		v, err := kind.Finish(ctx, m.command(e), s)
		if err == nil && v.Outcome == NotDone && v.Reason == "" {
			v.Reason = reasonOf(Verdict{Reason: s.Reason}, began)
			v.Remedies = api.RemediesOf(began)
		}
		return v, s, err
	}
	return Verdict{Outcome: NotYet, Reason: s.Reason}, s, nil
}

func (m *Manager) look(ctx context.Context, kind Kind, e journal.Entry) (Status, error) {
	leave, err := turn(ctx, m.looks)
	if err != nil {
		return Status{}, err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	return kind.Status(ctx, m.command(e))
}

// whileRunning lets the kind do its own work beside the backend.
func (m *Manager) whileRunning(ctx context.Context, kind Kind, e journal.Entry, s Status) {
	tender, ok := kind.(WhileRunner)
	if !ok {
		return
	}
	if err := tender.WhileRunning(ctx, m.command(e), s); err != nil && ctx.Err() == nil {
		m.Log.Warn("cannot attend to a running command; will retry", "command_id", e.ID, "kind", e.Kind, "err", err)
	}
}

// planAgain plans a command that this journal got to know of when its origin asked about it:
// it was lost here, or never arrived. Without a backend it is taken for cancelled: what there is
// of it is judged or undone, and nobody expects any more that it is begun. One that can be planned
// only once is left to what its origin finds out.
func (m *Manager) planAgain(ctx context.Context, kind Kind, e journal.Entry) (journal.Entry, error) {
	if e.Planned {
		return e, nil
	}
	plan, record, err := Prepare(WithCause(ctx, e.Cause), kind, confirmationOf(e.Args).args)
	if err != nil {
		return e, err
	}
	if plan.Once {
		return e, api.NewError(api.KindUnknown, "cannot determine the outcome: the journal has no record of the initial state")
	}
	return m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error {
		e.Planned = true
		e.Plan = record
		e.Targets = plan.Targets
		e.Backend = plan.Backend
		if !e.Backend && e.Cancelled == "" {
			e.Cancelled = "missing from this journal when " + e.Origin + " requested its status"
		}
		return nil
	})
}

// onRunning: the backend works.
func (m *Manager) onRunning(ctx context.Context, e journal.Entry, s Status) (time.Duration, bool) {
	switch {
	case m.overdue(e) && e.State == model.StateBackend:
		m.tryMove(ctx, e, model.StateDangled, "deadline exceeded; the job is still running and remains monitored", nil)
	case m.overdue(e) && e.State == model.StateProcessing:
		m.tryMove(ctx, e, model.StateTimedOut, "deadline exceeded; the command is still running", nil)
	case e.State == model.StateDangled && !m.overdue(e):
		m.tryMove(ctx, e, model.StateBackend, "found running"+colon(s.Reason), func(e *journal.Entry) { e.Attempts = 0 })
	}
	m.resetTries(e.ID)
	if s.Busy {
		return 0, true
	}
	age := m.Now().Sub(e.Created)
	pause := min(longestLook, max(lookPause, age/60))
	if m.overdue(e) {
		pause = m.Interval
	}
	m.hintAtJobEnd(ctx, e, pause)
	return pause, true
}

// hintAtJobEnd makes a command due as soon as its job ends within a pause. It does so once, because some commands go on
// after their job.
func (m *Manager) hintAtJobEnd(ctx context.Context, e journal.Entry, pause time.Duration) {
	m.mu.Lock()
	t := m.tasks[e.ID]
	m.mu.Unlock()
	if m.AwaitJob == nil || t == nil || t.jobEnded.Load() {
		return
	}
	m.work.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, pause)
		defer cancel()
		if m.AwaitJob(ctx, keyOf(e)) {
			t.jobEnded.Store(true)
			m.hint(e.ID)
		}
	})
}

// onUnknown: neither running nor ended for sure.
func (m *Manager) onUnknown(ctx context.Context, e journal.Entry, reason string) (time.Duration, bool) {
	tries := m.countTry(e.ID)
	m.noteBlocked(e, reason)
	switch {
	case e.State == model.StateBackend && m.overdue(e):
		m.tryMove(ctx, e, model.StateDangled, "deadline exceeded"+colon(reason), nil)
	case e.State == model.StateProcessing && m.overdue(e):
		m.tryMove(ctx, e, model.StateTimedOut, "deadline exceeded"+colon(reason), nil)
	case e.State == model.StateDangled && (!e.Planned || e.Attempts+1 >= adoptAttempts):
		m.tryMove(ctx, e, model.StateInterrupted, "the outcome cannot be determined on this host"+colon(reason),
			func(e *journal.Entry) { e.Attempts = 0 })
	case e.State == model.StateDangled:
		return m.attempted(ctx, e, reason)
	default:
		m.remark(ctx, e, reason)
	}
	return min(pauseAfter(tries), m.Interval), true
}

// attempted counts an attempt that has found nothing out, without a change of state.
func (m *Manager) attempted(ctx context.Context, e journal.Entry, reason string) (time.Duration, bool) {
	pause := pauseAfter(e.Attempts + 1)
	anew := m.isNews(e.ID, reason)
	_, err := m.Journal.Change(ctx, e.ID, func(now *journal.Entry) error {
		now.Attempts = e.Attempts + 1
		now.Next = m.Now().Add(pause)
		if anew {
			now.Remark(reason)
		}
		return nil
	})
	if err != nil {
		m.Log.Error("cannot record an attempt", "command_id", e.ID, "err", err)
	}
	return pause, true
}

// end writes how a command has ended.
func (m *Manager) end(ctx context.Context, e journal.Entry, v Verdict) (time.Duration, bool) {
	v = m.withCrashes(ctx, e, v)
	ended, err := m.Journal.Change(ctx, e.ID, func(now *journal.Entry) error {
		if now.State != e.State {
			return errMoved
		}
		return conclude(now, withCancellation(v, now.Cancelled))
	})
	if err != nil {
		m.notWritten(e, err)
		return lookPause, true
	}
	m.Log.Info("command ended", "command_id", e.ID, "kind", e.Kind, "state", ended.State, "outcome", ended.Outcome, "err", ended.Error)
	m.announceEnd(ended)
	m.changed(ctx, ended)
	return 0, !ended.Acknowledged
}

// withCancellation says in a failure why the command was cancelled, unless its type has done so.
func withCancellation(v Verdict, cancelled string) Verdict {
	if v.Outcome == Done || cancelled == "" {
		return v
	}
	if v.repeats(Command{Cancelled: cancelled}.Cancellation()) {
		return v
	}
	return v.withPreface("cancelled (" + cancelled + ")")
}

// conclude writes a verdict into an entry, with the states on the way.
func conclude(e *journal.Entry, v Verdict) error {
	next := model.StateCompleted
	why := v.Reason
	e.Answer = v.Answer
	e.Error = ""
	e.Outcome = v.Reason
	e.Lines = v.Lines
	e.Remedies = v.Remedies
	if v.Outcome != Done {
		if why == "" {
			why = "not done"
		}
		next = model.StateFailed
		e.Error = why
		e.Outcome = ""
	}
	switch e.State {
	case model.StateReconcileRetry, model.StateReconcileFailed:
		if err := e.Become(model.StateReconciling, ""); err != nil {
			return err
		}
		next = model.StateReconciled
	case model.StateReconciling:
		next = model.StateReconciled
	case model.StateStarted:
		if next == model.StateCompleted { // nothing can be done that has not begun
			return api.Errorf(api.KindInternal, "command %d cannot complete because it has not started", e.ID)
		}
	}
	e.Next = time.Time{}
	e.Acknowledged = e.Side == model.SideLocal
	return e.Become(next, why)
}

// errMoved: somebody else has changed the state meanwhile.
var errMoved = errors.New("the command's state changed concurrently")

// move writes one transition, if the state is still the one that was seen.
func (m *Manager) move(ctx context.Context, e journal.Entry, to model.CommandState, why string, with func(*journal.Entry)) (journal.Entry, error) {
	why = strings.ReplaceAll(why, resolveTemplate, m.resolveCommand(e.ID))
	moved, err := m.Journal.Change(ctx, e.ID, func(now *journal.Entry) error {
		if now.State != e.State {
			return errMoved
		}
		if with != nil {
			with(now)
		}
		return now.Become(to, why)
	})
	if err != nil {
		m.notWritten(e, err)
		return e, err
	}
	m.Log.Info("command", "command_id", e.ID, "kind", e.Kind, "from", e.State, "to", to, "why", why)
	m.changed(ctx, moved)
	return moved, nil
}

// tryMove is move for a transition that the next step repeats if it fails.
func (m *Manager) tryMove(ctx context.Context, e journal.Entry, to model.CommandState, why string, with func(*journal.Entry)) {
	_, _ = m.move(ctx, e, to, why, with) //nolint:errcheck // move has logged it
}

func (m *Manager) notWritten(e journal.Entry, err error) {
	if !errors.Is(err, errMoved) {
		m.Log.Error("cannot record a command; will retry", "command_id", e.ID, "err", err)
	}
}

// isNews reports whether a remark is not the last one that was made.
func (m *Manager) isNews(id int64, text string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tasks[id]
	isRepeated := t != nil && t.said == text
	if text == "" || isRepeated {
		return false
	}
	if t != nil {
		t.said = text
	}
	return true
}

// remark adds a line to a command's history, once for the same text.
func (m *Manager) remark(ctx context.Context, e journal.Entry, text string) {
	if !m.isNews(e.ID, text) {
		return
	}
	if _, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error { e.Remark(text); return nil }); err != nil {
		m.Log.Error("cannot record a remark", "command_id", e.ID, "remark", text, "err", err)
	}
}

// countTry counts another fruitless step of a command, and returns the number of those in a row.
func (m *Manager) countTry(id int64) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tasks[id]
	if t == nil {
		return 1
	}
	t.tries++
	return t.tries
}

// resetTries makes the pause after the next fruitless step the shortest one again.
func (m *Manager) resetTries(id int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[id]; t != nil {
		t.tries = 0
	}
}

// pauseAfter grows from two seconds to an hour.
func pauseAfter(attempts int) time.Duration {
	const doublings = 11 // 2^12 s is more than an hour
	return min(longestPause, time.Second<<min(max(attempts, 1), doublings+1))
}

func (m *Manager) overdue(e journal.Entry) bool { return !m.Now().Before(e.Deadline) }

// command is an entry as its kind sees it.
func (m *Manager) command(e journal.Entry) Command {
	confirmed := confirmationOf(e.Args)
	return Command{
		Key: keyOf(e), ID: e.ID, Kind: e.Kind, Args: confirmed.args, Plan: e.Plan, Targets: e.Targets, State: e.State,
		Origin: e.Origin, Executor: e.Executor, Cause: e.Cause, Created: e.Created, Deadline: e.Deadline, Confirmed: confirmed.digest != "",
		OnDisconnect: e.OnDisconnect, Cancelled: e.Cancelled, Rebooted: e.BootID != m.BootID, Progress: cmp.Or(m.progressOf(e.ID), e.Progress),
	}
}

func keyOf(e journal.Entry) string { return keyFrom(e.Origin, e.Sequence) }

func keyFrom(origin string, sequence int64) string {
	return origin + "-" + strconv.FormatInt(sequence, 10)
}

func reasonOf(v Verdict, err error) string {
	if err != nil {
		return api.OneLine(err.Error())
	}
	return v.Reason
}

func colon(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}
