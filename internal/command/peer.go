package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/operation"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/journal"
)

// PeerRun accepts a command that another host asks for. The answer comes after the commit.
// Asked twice, the second one is answered from the row of the first.
func (m *Manager) PeerRun(ctx context.Context, peer string, q api.PeerCommand) (api.PeerReport, error) {
	m.heardFrom(peer)
	q.Args = unmarkDelegated(q.Cause, q.Args)
	began := m.Now()
	m.reserve(ctx, q.Kind)
	r, err := m.peerRun(ctx, peer, q)
	if err != nil { // else the command has a row of its own
		m.notePeer(ctx, peer, []string{"command", q.Kind, string(q.Args)}, began, "", err)
	}
	return r, err
}

func (m *Manager) peerRun(ctx context.Context, peer string, q api.PeerCommand) (api.PeerReport, error) {
	if err := m.checkPeer(q); err != nil {
		return api.PeerReport{}, err
	}
	if e, found, err := m.Journal.EntryOf(ctx, peer, q.Sequence); err != nil || found {
		return m.again(ctx, e, q, err)
	}
	// An origin repeats an unanswered request for beginWithin, and sets Waits on repeats only.
	// A younger journal may have replaced one that ran the command, so it must not start it.
	key := keyFrom(peer, q.Sequence)
	_, neverRan := m.unplanned.LoadAndDelete(key)
	if q.Waits && !neverRan {
		age, err := m.Journal.Age(ctx)
		if err != nil {
			return api.PeerReport{}, err
		}
		if age <= beginWithin+acceptTimeout {
			return m.PeerAsk(ctx, peer, q)
		}
	}
	if q.Cancelled != "" {
		return api.PeerReport{}, api.NewError(api.KindBadRequest, "cancelled before it started: "+q.Cancelled)
	}
	ctx = operation.With(view.New(WithConfidential(ctx, q.Confidential)), operation.New())
	var report api.PeerReport
	err := m.admitAfterBrief(ctx, q.Kind, peerPatience, func() (targets []Target, err error) {
		report, targets, err = m.planAndAccept(ctx, peer, q)
		return targets, err
	})
	return report, err
}

// planAndAccept is the admission of a command that another host has requested.
func (m *Manager) planAndAccept(ctx context.Context, peer string, q api.PeerCommand) (api.PeerReport, []Target, error) {
	var warnings []api.Warning
	plan, record, err := m.prepare(ctx, causeFrom(peer, q.Cause), q.Kind, q.Args, &warnings)
	if err != nil {
		if !refused(err) { // the origin repeats the request
			m.unplanned.Store(keyFrom(peer, q.Sequence), true)
		}
		return api.PeerReport{}, nil, err
	}
	e := m.peerEntry(ctx, peer, q)
	e.State = model.StateStarted
	e.Why = "accepted"
	e.Warnings = warnings
	e.Planned = true
	e.Plan = record
	e.Targets = plan.Targets
	e.Backend = plan.Backend
	report, err := m.accept(ctx, e, q)
	if api.KindOf(err) == api.KindDatabase && !q.Waits {
		err = m.refuseUnjournalled(ctx, e, err)
	}
	return report, plan.Targets, err
}

// refuseUnjournalled turns the failure to store a command into a refusal, if it certainly has no row. Otherwise the origin
// would repeat the request, and it could overtake a later command once there is space.
func (m *Manager) refuseUnjournalled(ctx context.Context, e journal.Entry, failure error) error {
	if _, found, err := m.Journal.EntryOf(ctx, e.Origin, e.Sequence); found || err != nil {
		return failure
	}
	return api.NewError(api.KindBusy, failure.Error())
}

// notePeer journals a request of another host that no command has come of.
func (m *Manager) notePeer(ctx context.Context, peer string, argv []string, began time.Time, outcome string, err error) {
	q := journal.Query{
		Intent:  journal.Intent{Kind: "peer request", Argv: argv, Cause: "peer " + peer, BootID: m.BootID},
		Result:  journal.Result{State: model.StateCompleted, ExitCode: -1, Outcome: outcome},
		Started: began, Duration: m.Now().Sub(began),
	}
	if err != nil {
		q.State = model.StateFailed
		q.Outcome = ""
		q.Error = api.OneLine(err.Error())
	}
	if err := m.Journal.AddQueries(context.WithoutCancel(ctx), []journal.Query{q}); err != nil {
		m.Log.Error("cannot record a peer's request", "request", argv[0], "host", peer, "err", err)
	}
}

// PeerAsk tells how a command is that another host has asked for. One that this journal does
// not know was lost here or has never arrived: it is not begun, but looked at as if the daemon
// had been restarted.
func (m *Manager) PeerAsk(ctx context.Context, peer string, q api.PeerCommand) (api.PeerReport, error) {
	m.heardFrom(peer)
	q.Args = unmarkDelegated(q.Cause, q.Args)
	if err := m.checkPeer(q); err != nil {
		return api.PeerReport{}, err
	}
	m.unplanned.Delete(keyFrom(peer, q.Sequence))
	if e, found, err := m.Journal.EntryOf(ctx, peer, q.Sequence); err != nil || found {
		return m.again(ctx, e, q, err)
	}
	e := m.peerEntry(ctx, peer, q)
	e.State = model.StateDangled
	e.Why = peer + " requested its status, but the command never arrived or its record was lost"
	e.Cancelled = q.Cancelled
	// A journal that is older than the command would contain it. The row keeps a delayed request from starting.
	if age, err := m.Journal.Age(ctx); err == nil && q.Age > 0 && age > time.Duration(q.Age)*time.Second+acceptTimeout {
		e.State = model.StateStarted
		e.Cancelled = m.Host + " never accepted the request"
	}
	return m.accept(ctx, e, q)
}

func (m *Manager) checkPeer(q api.PeerCommand) error {
	_, known := m.Kinds[q.Kind]
	switch {
	case !known:
		return unknownKind(q.Kind, m.Host)
	case q.Sequence <= 0 || !isObject(q.Args):
		return api.NewError(api.KindBadRequest, "a command requires a sequence number and arguments")
	}
	_, err := disconnect(q.OnDisconnect)
	return err
}

func (m *Manager) peerEntry(ctx context.Context, peer string, q api.PeerCommand) journal.Entry {
	timeout := DefaultTimeout
	if q.Timeout > 0 {
		timeout = time.Duration(q.Timeout) * time.Second
	}
	e := journal.Entry{
		Side: model.SideExecutor, Kind: q.Kind, Args: q.Args, Origin: peer, Sequence: q.Sequence, Executor: m.Host,
		Cause: causeFrom(peer, q.Cause), BootID: m.BootID, Deadline: m.Now().Add(timeout), OnDisconnect: model.Disconnect(q.OnDisconnect),
	}
	if m.Hosts != nil {
		e.PeerGeneration = m.Hosts.Generation(ctx, peer)
	}
	return e
}

func (m *Manager) accept(ctx context.Context, e journal.Entry, q api.PeerCommand) (api.PeerReport, error) {
	e, existed, err := m.Journal.AddEntry(ctx, e)
	if err != nil || existed {
		return m.again(ctx, e, q, err)
	}
	m.Log.Info("accepted a command from a peer", "command_id", e.ID, "kind", e.Kind, "host", e.Origin, "state", e.State)
	m.adoptWith(e, carriedBy(ctx))
	return m.report(e), nil
}

// again answers from a row that is there.
func (m *Manager) again(ctx context.Context, e journal.Entry, q api.PeerCommand, err error) (api.PeerReport, error) {
	if err != nil {
		return api.PeerReport{}, err
	}
	if e.Side != model.SideExecutor || e.Kind != q.Kind || !sameJSON(e.Args, q.Args) {
		return api.PeerReport{}, api.Errorf(api.KindBadRequest, "a different command, %d, has the same origin and sequence number (%s)", e.ID, e.Kind)
	}
	if q.Cancelled != "" && e.Cancelled == "" && !e.State.Final() {
		if e, err = m.cancel(ctx, e, q.Cancelled); err != nil {
			m.Log.Warn("cannot cancel a command", "command_id", e.ID, "err", err)
		}
	}
	r := m.report(e)
	if q.Waits && goesOnThere(r) {
		m.awaits(e.ID)
	}
	return r, nil
}

// report is a row as its origin is told.
func (m *Manager) report(e journal.Entry) api.PeerReport {
	r := api.PeerReport{
		ID: e.ID, State: string(e.State), Why: e.Why, Plan: e.Plan, Targets: []api.PeerTarget{}, Backend: e.Backend, Final: e.State.Final(),
		Deadline: int64(e.Deadline.Sub(m.Now()).Seconds()), Progress: journal.ProgressOf(m.command(e).Progress),
	}
	for _, t := range e.Targets {
		r.Targets = append(r.Targets, api.PeerTarget{VGUUID: t.Volume.VG, LVUUID: t.Volume.LV, Name: t.Name, Shared: t.Shared})
	}
	if r.Final {
		r.Answer = e.Answer
		r.Error = api.JoinWarnings(e.Error, e.Warnings)
		r.Outcome = api.JoinWarnings(e.Outcome, e.Warnings)
		r.Warnings = append([]api.Warning{}, e.Warnings...)
		r.Summary = e.Summary()
		r.Remedies = e.Remedies
	}
	return r
}

// PeerRoutes returns the routes that connect the origin and the executor of a command.
func (m *Manager) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		api.CallCommand.Handle(m.PeerRun), api.CallCommandPlan.Handle(m.PeerPlan),
		api.CallCommandAsk.Handle(m.PeerAsk), api.CallCommandNotice.Handle(m.PeerNotice),
		api.CallCommandAck.Handle(func(ctx context.Context, peer string, q api.PeerAck) (api.None, error) {
			return api.None{}, m.PeerAck(ctx, peer, q)
		}),
	}
}

// PeerAck takes the word of an origin that it has the answer, or that it has found out what
// this host did not know.
func (m *Manager) PeerAck(ctx context.Context, peer string, q api.PeerAck) error {
	if q.Found != "" {
		if err := checkWord(ResolveAs(q.Found)); err != nil {
			return err
		}
	}
	e, found, err := m.Journal.EntryOf(ctx, peer, q.Sequence)
	if err != nil || !found || e.Side != model.SideExecutor {
		return err
	}
	m.contradicted(ctx, e, q)
	if !e.State.Final() {
		if q.Found == "" {
			return api.Errorf(api.KindBadRequest, "command %d has not ended on %s (%s)", e.ID, m.Host, e.State)
		}
		if e, err = m.concludeUnknown(ctx, e, ResolveAs(q.Found), peer+" determined the outcome"+colon(q.Why)); err != nil {
			return err
		}
	}
	if e.Acknowledged {
		return nil
	}
	_, err = m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error { e.Acknowledged = true; return nil })
	return err
}

// contradicted notes that an origin takes a command that has ended here for another one than
// it is: neither row changes any more, and a person may want to know.
func (m *Manager) contradicted(ctx context.Context, e journal.Entry, q api.PeerAck) {
	isFirstAcknowledgement := e.State.Final() && !e.Acknowledged
	agrees := q.Found == "" || (ResolveAs(q.Found) == FailedWord) == (e.Error != "")
	if !isFirstAcknowledgement || agrees {
		return
	}
	m.Log.Warn("origin and executor disagree about a command's outcome", "command_id", e.ID, "kind", e.Kind, "host", e.Origin, "state", e.State, "err", e.Error, "there", q.Found, "why", q.Why)
	m.remark(ctx, e, fmt.Sprintf("%s recorded the command as %s%s, which differs from the result on this host; compare both journals", e.Origin, q.Found, brackets(api.OneLine(q.Why))))
}

func brackets(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}

// PeerNotice takes the hint that these commands have something to tell. Those that this host
// waits for no more are named in the answer.
func (m *Manager) PeerNotice(ctx context.Context, peer string, q api.PeerCommandNotice) (api.PeerCommandNoticeAnswer, error) {
	m.heardFrom(peer)
	answer := api.PeerCommandNoticeAnswer{Gone: []int64{}, Ended: []int64{}}
	for _, sequence := range q.Sequences {
		e, found, err := m.Journal.EntryOf(ctx, m.Host, sequence)
		if err != nil {
			return answer, err
		}
		wasSentToPeer := found && e.Side == model.SideOrigin && e.Executor == peer
		isClosed := e.State.Final() && e.Acknowledged
		if !wasSentToPeer || isClosed {
			answer.Gone = append(answer.Gone, sequence)
		} else if e.State.Final() || e.State == model.StateReconciling {
			answer.Ended = append(answer.Ended, sequence)
		}
	}
	m.HintHost(peer)
	return answer, nil
}

// changed lets the origin of a command know that something has happened to it. Nobody waits
// for it: the origin asks by itself as well.
func (m *Manager) changed(ctx context.Context, e journal.Entry) {
	if e.Side != model.SideExecutor || m.Peers == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	waiting, sends := m.notices[e.Origin]
	m.notices[e.Origin] = append(waiting, e.Sequence)
	if !sends {
		m.work.Go(func() { m.sendNotices(ctx, e.Origin) })
	}
}

func (m *Manager) sendNotices(ctx context.Context, host string) {
	for {
		m.mu.Lock()
		all := m.notices[host]
		if len(all) == 0 || ctx.Err() != nil {
			delete(m.notices, host)
			m.mu.Unlock()
			return
		}
		m.notices[host] = []int64{}
		m.mu.Unlock()
		// What the answer names is handled when the end is told.
		err := api.CallCommandNotice.Send(ctx, m.peers(), host, api.PeerCommandNotice{Sequences: all})
		tolerate.Log(ctx, "tell a host about its commands", err)
	}
}

func isObject(args json.RawMessage) bool {
	var object map[string]any
	return len(args) <= maxArgs && json.Unmarshal(args, &object) == nil && object != nil
}

func sameJSON(a, b json.RawMessage) bool {
	var x, y bytes.Buffer
	return json.Compact(&x, a) == nil && json.Compact(&y, b) == nil && bytes.Equal(x.Bytes(), y.Bytes())
}

func unknownKind(kind, host string) error {
	return api.Errorf(api.KindBadRequest, "virtlvmd on %s does not support the command type %q", host, kind)
}
