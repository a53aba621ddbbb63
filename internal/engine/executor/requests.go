package executor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
)

// Record runs and journals an operator's request; argv is the command as typed, and do returns the outcome. The result
// contains the row ID even if do fails.
func (ex *Executor) Record(ctx context.Context, by, kind string, argv []string, vols []model.Volume, do func(context.Context) (string, error)) (api.Command, error) {
	return ex.RecordFor(ctx, &Cause{Text: by, Record: true}, kind, argv, vols, do)
}

// RecordFor is Record for an existing Cause.
func (ex *Executor) RecordFor(ctx context.Context, c *Cause, kind string, argv []string, vols []model.Volume, do func(context.Context) (string, error)) (api.Command, error) {
	by := c.Text
	id, err := ex.OpenRow(ctx, journal.Intent{Kind: kind, Argv: argv, Targets: vols, Cause: by, BootID: ex.BootID}, journal.HoldChange{})
	if err != nil && argv[1] != "deactivate" { // a release does not require the journal
		return api.Command{}, err
	}
	defer ex.CloseRow(id)
	c.Text = fmt.Sprintf("%s, command %d", by, id)
	var warnings []api.Warning
	outcome, derr := do(api.CollectWarnings(WithCause(ctx, c), &warnings))
	outcome = api.JoinWarnings(outcome, warnings)
	r := journal.Result{State: model.StateCompleted, ExitCode: 0, Outcome: outcome}
	if derr != nil {
		r = journal.Result{State: model.StateFailed, ExitCode: -1, Error: api.OneLine(derr.Error())}
	}
	ctx = context.WithoutCancel(ctx)
	if err != nil {
		return api.Command{Kind: kind, State: string(r.State), Argv: argv, Targets: model.Names(vols), Cause: by, Created: ex.Now(), Finished: ex.Now(), Outcome: outcome}, derr
	}
	if err := ex.Journal.Finish(ctx, id, r, journal.HoldChange{}, c.TakeQueries()...); err != nil {
		ex.Log.Error("cannot record an operator's command", "command_id", id, "err", err)
	}
	if derr != nil {
		return api.Command{ID: id}, derr
	}
	return ex.Journal.Command(ctx, id)
}

// PeerRequest serves a peer's request that changes state, and journals its intent and result.
func PeerRequest[A any](ctx context.Context, ex *Executor, peer, what string, do func(context.Context) (A, error)) (A, error) {
	var none A
	if err := ex.Signals.AwaitReady(ctx); err != nil {
		return none, err
	}
	c := &Cause{Text: "peer " + peer, Record: true}
	id, err := ex.OpenRow(ctx, journal.Intent{Kind: "peer request", Argv: strings.Fields(what), Cause: c.Text, BootID: ex.BootID}, journal.HoldChange{})
	if err != nil {
		return none, err
	}
	defer ex.CloseRow(id)
	c.Text = fmt.Sprintf("peer %s, command %d", peer, id)
	answer, err := do(WithCause(ctx, c))
	r := journal.Result{State: model.StateCompleted, Outcome: fmt.Sprintf("%+v", answer)}
	if err != nil {
		r = journal.Result{State: model.StateFailed, ExitCode: -1, Error: api.OneLine(err.Error())}
	}
	ctx = context.WithoutCancel(ctx)
	if jerr := ex.Journal.Finish(ctx, id, r, journal.HoldChange{Steps: c.TakeSteps()}, c.TakeQueries()...); jerr != nil {
		ex.Log.Error("cannot record a peer's request", "command_id", id, "err", jerr)
	}
	return answer, err
}

// PeerQuery serves a peer's read-only request and journals it afterwards.
func PeerQuery[A any](ctx context.Context, ex *Executor, peer, what string, do func(context.Context) (A, error)) (A, error) {
	if err := ex.Signals.AwaitReady(ctx); err != nil {
		var none A
		return none, err
	}
	c := &Cause{Text: "peer " + peer, Record: true}
	began := ex.Now()
	answer, err := do(view.New(WithCause(ctx, c)))
	ex.RecordPeer(context.WithoutCancel(ctx), c, what, began, answer, err)
	return answer, err
}

// RecordPeer journals a peer's request with its answer and queries.
func (ex *Executor) RecordPeer(ctx context.Context, c *Cause, what string, began time.Time, answer any, err error) {
	q := journal.Query{
		Intent:  journal.Intent{Kind: "peer request", Argv: strings.Fields(what), Cause: c.Text, BootID: ex.BootID},
		Result:  journal.Result{State: model.StateCompleted, ExitCode: -1, Outcome: message.Clip(fmt.Sprintf("%+v", answer))},
		Started: began, Duration: ex.Now().Sub(began),
	}
	if err != nil {
		q.State, q.Outcome, q.Error = model.StateFailed, "", api.OneLine(err.Error())
	}
	if jerr := ex.Journal.AddQueries(ctx, append(c.TakeQueries(), q)); jerr != nil {
		ex.Log.Error("cannot record a peer's request", "request", what, "err", jerr)
	}
}
