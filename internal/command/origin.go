package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
)

// pollExecutor takes a command that runs on another host one step further: asks for it, takes its
// answer, and finds out by itself what the other host cannot tell.
func (m *Manager) pollExecutor(ctx context.Context, e journal.Entry) (time.Duration, bool) {
	call := api.CallCommandAsk
	if e.State == model.StateCreated && e.PeerState == "" && m.Now().Sub(e.Created) < beginWithin {
		call = api.CallCommand // it may not have arrived
	}
	report, err := m.ask(ctx, e, call, true)
	if ctx.Err() != nil {
		return 0, true
	}
	if err == nil {
		if e, err = m.storeReport(ctx, e, report); err != nil {
			return lookPause, true
		}
		if e.State.Final() {
			return m.acknowledge(ctx, e)
		}
	}
	switch e.State {
	case model.StateCreated:
		return m.waitFor(ctx, e, report.Why, err)
	case model.StateReconcileSkip:
		return longestPause, true
	}
	if early := m.early(e.Next); early > 0 {
		return early, true
	}
	return m.reconcile(ctx, e, func(e journal.Entry) (Verdict, error) { return m.investigate(ctx, e, report, err) })
}

// waitFor: the command has not ended as far as this host knows. why is the executor's word,
// asked the error where it could not be asked.
func (m *Manager) waitFor(ctx context.Context, e journal.Entry, why string, asked error) (time.Duration, bool) {
	switch {
	case asked != nil && m.dead(ctx, e.Executor, e.PeerGeneration):
		m.tryMove(ctx, e, model.StateInterrupted, e.Executor+" is dead", nil)
		return 0, true
	case lost(e.PeerState):
		m.tryMove(ctx, e, model.StateInterrupted, fmt.Sprintf("%s reports %s%s", e.Executor, e.PeerState, colon(why)), nil)
		return 0, true
	case m.overdue(e):
		why := "no result from " + e.Executor + " before the deadline"
		if asked != nil {
			why += colon(api.OneLine(asked.Error()))
		}
		m.tryMove(ctx, e, model.StateTimedOut, why, nil)
		return 0, true
	}
	if asked != nil {
		m.noteBlocked(e, api.OneLine(asked.Error()))
		m.remark(ctx, e, api.OneLine(asked.Error()))
	}
	return m.Interval, true
}

// lost reports whether an executor in that state does not know how the command has ended.
func lost(s model.CommandState) bool {
	switch s {
	case model.StateInterrupted, model.StateTimedOut, model.StateReconciling, model.StateReconcileRetry, model.StateReconcileFailed, model.StateReconcileSkip:
		return true
	}
	return false
}

// goesOnThere reports whether an executor that lives looks after a command by itself, and may
// still do what is missing of it: one without a backend, whose plan it knows, that it has not
// given up.
func goesOnThere(r api.PeerReport) bool {
	return !r.Backend && hasPlan(r) && r.State != string(model.StateReconcileSkip)
}

func hasPlan(r api.PeerReport) bool { return len(r.Plan)+len(r.Targets) > 0 }

// investigate finds out without the executor where that is dead or does not know. report is
// what it has just said, asked why it could not be asked.
func (m *Manager) investigate(ctx context.Context, e journal.Entry, report api.PeerReport, asked error) (Verdict, error) {
	kind, known := m.Kinds[e.Kind]
	switch {
	case !known:
		return Verdict{}, fmt.Errorf("this virtlvmd does not support the command type %s", e.Kind)
	case asked != nil && !m.dead(ctx, e.Executor, e.PeerGeneration):
		return Verdict{}, asked
	case asked == nil && !lost(e.PeerState):
		return Verdict{Outcome: NotYet, Reason: fmt.Sprintf("the command is %s on %s", e.PeerState, e.Executor)}, nil
	case asked == nil && goesOnThere(report):
		return Verdict{Outcome: NotYet, Reason: fmt.Sprintf("the command is %s on %s, which is still processing it%s", e.PeerState, e.Executor, colon(report.Why))}, nil
	}
	leave, err := turn(ctx, m.looks)
	if err != nil {
		return Verdict{}, err
	}
	defer leave()
	cmd := m.command(e)
	cmd.Disowned = asked == nil && !hasPlan(report)
	return kind.Investigate(withCaller(ctx, CallerIn(e.Cause).atWork()), cmd)
}

// ask asks the executor, or with CallCommand makes it run the command. waits: the answer decides whether
// this host finds out by itself, see goesOnThere. Who only wants to know may ask while it does.
func (m *Manager) ask(
	ctx context.Context, e journal.Entry, call api.PeerCall[api.PeerCommand, api.PeerReport], waits bool,
) (api.PeerReport, error) {
	return call.Do(ctx, m.peers(), e.Executor, api.PeerCommand{
		Sequence: e.Sequence, Kind: e.Kind, Args: e.Args, Cause: e.Cause, Created: e.Created,
		Timeout: max(1, int64(e.Deadline.Sub(m.Now()).Seconds())), OnDisconnect: string(e.OnDisconnect), Cancelled: e.Cancelled, Waits: waits,
		Confidential: confidentialOf(ctx), Age: int64(m.Now().Sub(e.Created).Seconds()) + 1,
	})
}

func (m *Manager) peers() api.Caller { return api.CallerFunc(m.callExecutor) }

// call makes one call of another host. One that could not be reached a moment ago is not
// tried again for every command.
func (m *Manager) call(ctx context.Context, host, route string, in, out any) error {
	m.mu.Lock()
	deaf := m.Now().Sub(m.unreachableSince[host]) < deafFor
	m.mu.Unlock()
	if deaf {
		return api.NewError(api.KindUnreachable, host+" was unreachable at the last attempt")
	}
	leave, err := turn(ctx, m.asks)
	if err != nil {
		return err
	}
	defer leave()
	patience := askTimeout
	if route == api.CallCommand.Path || route == api.CallCommandPlan.Path {
		patience = acceptTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = m.Peers.Call(ctx, host, route, in, out)
	if api.KindOf(err) == api.KindUnreachable && !api.Answered(err) { // an answer can be about a third host
		m.mu.Lock()
		m.unreachableSince[host] = m.Now()
		m.mu.Unlock()
	}
	return err
}

// refused reports whether the error of the first request is the other host's own word that
// it will not run the command, and so has not.
func refused(err error) bool {
	switch api.KindOf(err) {
	case api.KindUnreachable, api.KindUnknown, api.KindInternal, api.KindDatabase:
		return false
	}
	return true
}

// refusal ends a command that the executor has refused: it has no row there.
func (m *Manager) refusal(ctx context.Context, e journal.Entry, why error) {
	_, err := m.Journal.Change(ctx, e.ID, func(now *journal.Entry) error {
		if now.State != e.State {
			return errMoved
		}
		if err := conclude(now, Failure("%v", why)); err != nil {
			return err
		}
		now.Acknowledged = true
		now.IdempotencyKey = "" // nothing ran, so the client may retry
		return nil
	})
	m.announceEnd(e)
	if err != nil { // it is asked for then
		m.notWritten(e, err)
		m.adopt(e)
	}
}

// storeReport takes what the executor says into the journal.
func (m *Manager) storeReport(ctx context.Context, e journal.Entry, r api.PeerReport) (journal.Entry, error) {
	m.heardProgress(e, r.Progress)
	before := e
	e, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error {
		if e.State.Final() {
			return nil
		}
		state := model.CommandState(r.State)
		if !state.Known() {
			return api.Errorf(api.KindInternal, "%s reports command %d in the unknown state %q", e.Executor, r.ID, r.State)
		}
		if r.Final != state.Final() {
			return api.Errorf(api.KindInternal, "%s reports command %d as %s with a contradictory final flag", e.Executor, r.ID, state)
		}
		if e.PeerState == "" {
			// The executor's clock decides; this one waits a little longer.
			e.Deadline = m.Now().Add(time.Duration(r.Deadline)*time.Second + 2*m.Interval)
		}
		e.PeerState = state
		e.PeerID = r.ID
		if !e.Planned && hasPlan(r) {
			e.Planned = true
			e.Plan = r.Plan
			e.Targets = targetsOf(r.Targets)
		}
		if len(r.Plan) > 0 { // see Amend
			e.Plan = r.Plan
		}
		if !r.Final {
			return nil
		}
		v, warnings := resultOf(r)
		e.Warnings = warnings
		return conclude(e, v)
	})
	if err != nil {
		m.Log.Error("cannot record the executor's report", "command_id", e.ID, "host", e.Executor, "err", err)
		return before, err
	}
	if e.State.Final() && !before.State.Final() {
		m.Log.Info("command ended", "command_id", e.ID, "kind", e.Kind, "host", e.Executor, "state", e.State, "outcome", e.Outcome, "err", e.Error)
		m.announceEnd(e)
	}
	return e, nil
}

// resultOf returns the verdict and the warnings in a final report.
func resultOf(r api.PeerReport) (Verdict, []api.Warning) {
	v := Verdict{Outcome: Done, Answer: r.Answer}
	if r.Error != "" {
		v.Outcome = NotDone
	}
	if len(r.Summary) > 0 {
		return v.withLines(r.Summary, r.Remedies), r.Warnings
	}
	// Release 0.6.0 sends only the text that ends with the warnings.
	reason, warnings := api.SplitWarnings(cmp.Or(r.Error, r.Outcome), r.Warnings)
	v.Reason = reason
	return v, warnings
}

// acknowledge hands over what the host at the other end must know of a command that has ended, until
// it says that it has it.
func (m *Manager) acknowledge(ctx context.Context, e journal.Entry) (time.Duration, bool) {
	var err error
	if e.Side == model.SideExecutor {
		var answer api.PeerCommandNoticeAnswer
		answer, err = api.CallCommandNotice.Do(ctx, m.peers(), e.Origin, api.PeerCommandNotice{Sequences: []int64{e.Sequence}})
		if err == nil && len(answer.Gone) == 0 {
			err = errors.New("the origin has not fetched the result yet")
		}
	} else {
		ack := api.PeerAck{Sequence: e.Sequence}
		if !e.PeerState.Final() { // found out without the executor
			ack.Found = string(DoneWord)
			ack.Why = e.Outcome
			if e.Error != "" {
				ack.Found = string(FailedWord)
				ack.Why = e.Error
			}
		}
		err = api.CallCommandAck.Send(ctx, m.peers(), e.Executor, ack)
	}
	if ctx.Err() != nil {
		return 0, true
	}
	if err != nil {
		return min(longestTell, tellPause*time.Duration(m.countTry(e.ID))), true
	}
	if _, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error { e.Acknowledged = true; return nil }); err != nil {
		m.notWritten(e, err)
		return lookPause, true
	}
	return 0, false
}

func targetsOf(all []api.PeerTarget) []model.Target {
	targets := make([]model.Target, 0, len(all))
	for _, t := range all {
		targets = append(targets, model.Target{Volume: model.VolumeID{VG: t.VGUUID, LV: t.LVUUID}, Name: t.Name, Shared: t.Shared})
	}
	return targets
}
