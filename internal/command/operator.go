package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/operation"
	"virtlvm/internal/base/view"
	"virtlvm/internal/journal"
)

// maxArgs bounds the arguments of a command.
const maxArgs = 32 << 10

// longestTimeout is as long as a row is kept at the least.
const longestTimeout = 30 * 24 * time.Hour

// submit creates a new command. digest accompanies an idempotency key.
func (m *Manager) submit(ctx context.Context, req api.CommandRequest, by, digest string) (api.Command, error) {
	ctx = inOperation(view.New(ctx))
	var preempted []api.Warning
	if err := m.preempt(ctx, req, by, &preempted); err != nil {
		return api.Command{}, err
	}
	if err := m.place(WithCause(ctx, by), &req); err != nil {
		return api.Command{}, err
	}
	e, err := m.newEntry(req, by)
	if err != nil {
		return api.Command{}, err
	}
	e.IdempotencyKey = req.IdempotencyKey
	e.RequestDigest = digest
	if e.Executor != m.Host {
		return m.runElsewhere(ctx, e)
	}
	var added journal.Entry
	err = m.admitAfterBrief(ctx, e.Kind, localPatience, func() ([]Target, error) {
		e.Warnings = slices.Clone(preempted)
		plan, record, err := m.prepare(ctx, by, e.Kind, e.Args, &e.Warnings)
		if err != nil {
			return nil, err
		}
		e.Side = model.SideLocal
		e.State = model.StateStarted
		e.Why = "accepted"
		e.Acknowledged = true
		e.Planned = true
		e.Plan = record
		e.Targets = plan.Targets
		e.Backend = plan.Backend
		added, _, err = m.Journal.AddEntry(ctx, e)
		return plan.Targets, err
	})
	if err != nil {
		return api.Command{}, err
	}
	e = added
	m.Log.Info("accepted a command", "command_id", e.ID, "kind", e.Kind, "cause", by)
	m.adoptWith(e, carriedBy(ctx))
	return m.Journal.Command(ctx, e.ID)
}

// Preview tells what a command would do, and does nothing. An error is what would refuse it.
func (m *Manager) Preview(ctx context.Context, req api.CommandRequest) (api.CommandPlan, error) {
	ctx = inOperation(redact(ctx, &req))
	if view.BatchOf(ctx) == "" {
		ctx = view.New(ctx)
	}
	return m.preview(ctx, req)
}

func (m *Manager) preview(ctx context.Context, req api.CommandRequest) (api.CommandPlan, error) {
	if err := m.place(context.WithValue(ctx, previewKey{}, assumptions{assumed: req.Assume}), &req); err != nil {
		return api.CommandPlan{}, err
	}
	if _, err := m.newEntry(req, ""); err != nil {
		return api.CommandPlan{}, err
	}
	return m.planOn(ctx, req.Executor, api.PeerPlan{
		Kind: req.Kind, Args: req.Args, Cause: req.Cause, Confidential: confidentialOf(ctx), AssumeStopped: req.AssumeStopped,
	})
}

// inOperation gives a command or preview an operation of its own, unless it is part of one, as the steps of a command are.
func inOperation(ctx context.Context) context.Context {
	return operation.With(ctx, cmp.Or(operation.Of(ctx), operation.New()))
}

// planOn asks a host for a plan; "" means this one.
func (m *Manager) planOn(ctx context.Context, host string, q api.PeerPlan) (api.CommandPlan, error) {
	if host == "" || host == m.Host {
		return m.plan(ctx, q)
	}
	if m.Peers == nil {
		return api.CommandPlan{}, api.NewError(api.KindNotFound, m.Host+" has no peers")
	}
	q.Batch = view.BatchOf(ctx)
	return api.CallCommandPlan.Do(ctx, m.peers(), host, q)
}

// PeerPlan answers another host that asks what a command would do here.
func (m *Manager) PeerPlan(ctx context.Context, peer string, q api.PeerPlan) (api.CommandPlan, error) {
	began := m.Now()
	q.Args = unmarkDelegated(q.Cause, q.Args)
	q.Cause = causeFrom(peer, q.Cause)
	answer, err := m.plan(inOperation(m.batches.JoinBatch(ctx, peer, q.Batch)), q)
	noted := answer
	noted.Definition = "" // it can contain passwords
	m.notePeer(ctx, peer, []string{"plan", q.Kind, string(q.Args)}, began, fmt.Sprintf("%+v", noted), err)
	return answer, err
}

func (m *Manager) plan(ctx context.Context, q api.PeerPlan) (api.CommandPlan, error) {
	kind, known := m.Kinds[q.Kind]
	if !known {
		return api.CommandPlan{}, unknownKind(q.Kind, m.Host)
	}
	ctx = context.WithValue(ctx, previewKey{}, assumptions{assumesStop: q.AssumeStopped})
	ctx = view.Ensure(WithConfidential(WithCause(ctx, q.Cause), q.Confidential))
	if err := m.permit(ctx, q.Cause, q.Kind, q.Args); err != nil {
		return api.CommandPlan{}, err
	}
	confirmed := confirmationOf(q.Args)
	var warnings []api.Warning
	plan, err := kind.Plan(api.CollectWarnings(ctx, &warnings), confirmed.args)
	if err != nil {
		return api.CommandPlan{}, err
	}
	shown, err := m.present(ctx, q.Kind, plan, warnings)
	if err != nil {
		return api.CommandPlan{}, err
	}
	m.previews.keep(shown)
	return shown, confirmed.check(shown)
}

// place names the host that shall run a request, unless the request does: that of the confirmed plan, or else the kind's choice.
func (m *Manager) place(ctx context.Context, req *api.CommandRequest) error {
	confirmed := confirmationOf(req.Args)
	req.Executor = cmp.Or(req.Executor, confirmed.host())
	p, ok := m.Kinds[req.Kind].(Placer)
	if !ok || req.Executor != "" || !isObject(req.Args) {
		return nil
	}
	host, err := p.Place(ctx, confirmed.args)
	if err == nil {
		req.Executor = host
	}
	return err
}

func (m *Manager) newEntry(req api.CommandRequest, by string) (journal.Entry, error) {
	if _, known := m.Kinds[req.Kind]; !known {
		return journal.Entry{}, unknownKind(req.Kind, m.Host)
	}
	if len(req.Args) == 0 {
		req.Args = json.RawMessage(`{}`)
	}
	if !isObject(req.Args) {
		return journal.Entry{}, api.Errorf(api.KindBadRequest, "args must be a JSON object of at most %d bytes", maxArgs)
	}
	on, err := disconnect(req.OnDisconnect)
	if err != nil {
		return journal.Entry{}, err
	}
	timeout := DefaultTimeout
	if req.Timeout != 0 {
		timeout = time.Duration(req.Timeout) * time.Second
	}
	if req.Timeout < 0 || req.Timeout > int64(longestTimeout.Seconds()) {
		return journal.Entry{}, api.Errorf(api.KindBadRequest, "timeout must be between 0 and %s", longestTimeout)
	}
	if !m.resumed() {
		return journal.Entry{}, api.Errorf(api.KindDatabase,
			"virtlvmd cannot accept commands until it can read its journal; see %s", api.Advise("virtlvm status"))
	}
	executor := req.Executor
	executor = cmp.Or(executor, m.Host)
	return journal.Entry{
		Kind: req.Kind, Args: req.Args, Origin: m.Host, Sequence: m.nextSequence(), Executor: executor, Cause: by, BootID: m.BootID,
		Deadline: m.Now().Add(timeout), OnDisconnect: on,
	}, nil
}

func disconnect(word string) (model.Disconnect, error) {
	switch d := model.Disconnect(word); d {
	case "":
		return model.DisconnectContinue, nil
	case model.DisconnectContinue, model.DisconnectCancel:
		return d, nil
	}
	return "", api.Errorf(api.KindBadRequest, "invalid on-disconnect value %q: use %s or %s", word, model.DisconnectContinue, model.DisconnectCancel)
}

// runElsewhere hands a command to another host. What may or may not have arrived is no
// failure: its row is here, and is asked for.
func (m *Manager) runElsewhere(ctx context.Context, e journal.Entry) (api.Command, error) {
	if m.Peers == nil {
		return api.Command{}, api.NewError(api.KindNotFound, m.Host+" has no peers")
	}
	if err := api.CheckHostName(e.Executor); err != nil {
		return api.Command{}, api.NewError(api.KindBadRequest, err.Error())
	}
	if m.Hosts != nil {
		e.PeerGeneration = m.Hosts.Generation(ctx, e.Executor)
	}
	e.Side = model.SideOrigin
	e.State = model.StateCreated
	e.Why = "submitted"
	e, _, err := m.Journal.AddEntry(ctx, e)
	if err != nil {
		return api.Command{}, err
	}
	report, asked := m.ask(ctx, e, api.CallCommand, false)
	// From here on the operator's own connection does not matter.
	ctx = context.WithoutCancel(ctx)
	switch {
	case asked == nil:
		if _, err := m.storeReport(ctx, e, report); err != nil { // it goes on there, and is asked for
			m.remark(ctx, e, api.OneLine(err.Error()))
		}
	case refused(asked), api.KindOf(asked) == api.KindUnreachable: // surely not running there
		m.refusal(ctx, e, asked)
		return api.Command{}, asked
	default:
		m.remark(ctx, e, api.OneLine(asked.Error()))
	}
	m.adopt(e)
	return m.Journal.Command(ctx, e.ID)
}

// Cancel asks a command to end. It ends when its backend does; look at it.
func (m *Manager) Cancel(ctx context.Context, id int64, req api.CancelRequest, by string) (api.Command, error) {
	e, err := m.Journal.Entry(ctx, id)
	if err != nil {
		return api.Command{}, err
	}
	why := by
	if req.Why != "" {
		why += ": " + api.OneLine(req.Why)
	}
	if _, err := m.cancel(ctx, e, why); err != nil {
		return api.Command{}, err
	}
	return m.Journal.Command(ctx, id)
}

// cancel writes the wish and passes it on.
func (m *Manager) cancel(ctx context.Context, e journal.Entry, why string) (journal.Entry, error) {
	e, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error {
		switch {
		case e.State.Final():
			return api.Errorf(api.KindBadRequest, "command %d has ended (%s); there is nothing to cancel", e.ID, e.State)
		case lost(e.State):
			return api.Errorf(api.KindBadRequest, "cannot cancel command %d: it is not known to be running (%s); see %s",
				e.ID, e.State, api.Advise("virtlvm command show %d", e.ID))
		}
		if e.Cancelled == "" {
			e.Cancelled = why
			e.Remark("cancellation requested: " + why)
		}
		return nil
	})
	if err != nil {
		return e, err
	}
	defer m.hint(e.ID)
	if e.Side == model.SideOrigin {
		return e, m.cancelElsewhere(ctx, e)
	}
	if e.State == model.StateStarted {
		return e, nil
	}
	return e, m.tellBackend(ctx, e)
}

func (m *Manager) cancelElsewhere(ctx context.Context, e journal.Entry) error {
	report, err := m.ask(ctx, e, api.CallCommandAsk, false)
	if err == nil {
		_, err = m.storeReport(ctx, e, report)
		return err
	}
	return api.Errorf(api.KindUnknown, "command %d will be cancelled as soon as %s can be reached: %s", e.ID, e.Executor, api.OneLine(err.Error()))
}

// tellBackend passes the wish on to the kind.
func (m *Manager) tellBackend(ctx context.Context, e journal.Entry) error {
	kind, known := m.Kinds[e.Kind]
	if !known {
		return unknownKind(e.Kind, m.Host)
	}
	if err := kind.Cancel(ctx, m.command(e)); err != nil {
		m.remark(context.WithoutCancel(ctx), e, "cannot cancel: "+api.OneLine(err.Error()))
		return err
	}
	m.mu.Lock()
	if t := m.tasks[e.ID]; t != nil {
		t.told = true
	}
	m.mu.Unlock()
	return nil
}

// untold: a cancel that came while the backend was being begun may have met nothing yet.
func (m *Manager) untold(id int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[id]; t != nil {
		t.told = false
	}
}

// repeatCancel tells the backend of a command that was cancelled before this daemon, or
// could not be told.
func (m *Manager) repeatCancel(ctx context.Context, e journal.Entry) {
	m.mu.Lock()
	t := m.tasks[e.ID]
	told := t == nil || t.told
	m.mu.Unlock()
	if e.Cancelled == "" || told {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if err := m.tellBackend(ctx, e); err != nil {
		m.Log.Warn("cannot cancel a command; will retry", "command_id", e.ID, "err", err)
	}
}

// ResolveAs is a person's word, or another host's, on how a command has ended.
type ResolveAs string

// Words.
const (
	DoneWord   ResolveAs = "completed"
	FailedWord ResolveAs = "failed"
)

func checkWord(as ResolveAs) error {
	if as == DoneWord || as == FailedWord {
		return nil
	}
	return api.Errorf(api.KindBadRequest, "a command can be resolved as %s or as %s, not as %q", DoneWord, FailedWord, as)
}

// Resolve ends a command whose outcome could not be found out.
func (m *Manager) Resolve(ctx context.Context, id int64, req api.ResolveRequest, by string) (api.Command, error) {
	as := ResolveAs(req.As)
	why := api.OneLine(req.Why)
	if err := checkWord(as); err != nil {
		return api.Command{}, err
	}
	if why == "" {
		return api.Command{}, api.NewError(api.KindBadRequest, "a reason (--reason) is required; it is recorded in the journal")
	}
	e, err := m.Journal.Entry(ctx, id)
	if err != nil {
		return api.Command{}, err
	}
	if e, err = m.concludeUnknown(ctx, e, as, by+": "+why); err != nil {
		return api.Command{}, err
	}
	if !e.Acknowledged {
		m.adopt(e)
		m.hint(e.ID)
	}
	return m.Journal.Command(ctx, id)
}

// concludeUnknown ends a command of which nobody here knows how it has ended.
func (m *Manager) concludeUnknown(ctx context.Context, e journal.Entry, as ResolveAs, why string) (journal.Entry, error) {
	e, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error {
		if !lost(e.State) {
			return api.Errorf(api.KindBadRequest, "command %d is %s: only a command whose outcome is not known can be resolved", e.ID, e.State)
		}
		if e.State == model.StateReconciling {
			return api.Errorf(api.KindBadRequest, "command %d is being reconciled; try again", e.ID)
		}
		if isReconcile(e.State) {
			if err := e.Become(model.StateReconcileSkip, why); err != nil {
				return err
			}
		}
		v := Verdict{Outcome: Done, Reason: why}
		if as == FailedWord {
			v.Outcome = NotDone
		}
		return conclude(e, v)
	})
	if err == nil {
		m.giveBack(ctx)
		m.announceEnd(e)
	}
	return e, err
}

// View returns a row of the journal with the newest progress. fresh: its executor is asked
// first, where that is another host.
func (m *Manager) View(ctx context.Context, id int64, fresh bool) (api.Command, error) {
	if fresh {
		e, err := m.Journal.Entry(ctx, id)
		isRunningElsewhere := e.Side == model.SideOrigin && !e.State.Final() && e.PeerState != ""
		if err == nil && isRunningElsewhere {
			if report, err := m.ask(ctx, e, api.CallCommandAsk, false); err == nil {
				_, err = m.storeReport(ctx, e, report)
				if err == nil && report.Final {
					m.hint(id)
				}
			}
		}
	}
	c, err := m.Journal.Command(ctx, id)
	m.overlay(&c)
	return c, err
}

// List lists the journal with the newest progress.
func (m *Manager) List(ctx context.Context, f api.CommandFilter) ([]api.Command, error) {
	all, err := m.Journal.Commands(ctx, f)
	for i := range all {
		m.overlay(&all[i])
	}
	return all, err
}

func (m *Manager) overlay(c *api.Command) {
	if p := journal.ProgressOf(m.progressOf(c.ID)); p != nil && c.Finished.IsZero() {
		c.Progress = p
	}
}

// Summary counts the open commands, and names those that need a person.
func (m *Manager) Summary(ctx context.Context) (api.CommandSummary, []*alarm.Problem, error) {
	const named = 10
	var s api.CommandSummary
	var problems []*alarm.Problem
	tasks, err := m.Journal.Tasks(ctx)
	for _, t := range tasks {
		switch {
		case t.State.Final():
			s.Unsent++
		case t.State == model.StateReconcileSkip:
			if s.Skipped++; s.Skipped <= named {
				problems = append(problems, m.problem(ctx, t.ID))
			}
		case lost(t.State):
			s.Unresolved++
		default:
			s.Running++
			if phase := m.progressOf(t.ID).Phase; strings.HasPrefix(phase, model.PhaseStalled) {
				about := alarm.About{Name: fmt.Sprint(t.ID), Detail: "it is " + phase + ", which does not respond"}
				problems = append(problems, alarm.CommandStalled.Raise(about))
			}
		}
	}
	if s.Skipped > named {
		problems = append(problems, alarm.MoreUnresolved.Raise(alarm.About{Name: fmt.Sprint(s.Skipped - named)}))
	}
	return s, problems, err
}

func (m *Manager) problem(ctx context.Context, id int64) *alarm.Problem {
	about := alarm.About{Name: fmt.Sprint(id)}
	e, err := m.Journal.Entry(ctx, id)
	if err != nil {
		return alarm.CommandUnresolved.If(err, about)
	}
	about.Detail = e.Kind
	for _, t := range e.Targets[:min(len(e.Targets), 3)] {
		about.Detail += " " + t.Name
	}
	about.Detail += " (" + e.Why + ")"
	return alarm.CommandUnresolved.Raise(about)
}
