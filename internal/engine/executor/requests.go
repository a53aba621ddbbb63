package executor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// Record runs an operator's request with a row of the journal about it; argv is what the
// operator typed. The row's outcome is what do returns. The answer has the row's id also
// where do fails.
func (ex *Executor) Record(ctx context.Context, by, kind string, argv []string, vols []model.Volume, do func(context.Context) (string, error)) (api.Command, error) {
	return ex.RecordFor(ctx, &Cause{Text: by, Record: true}, kind, argv, vols, do)
}

// RecordFor runs an operator's request with a row of the journal about it. The answer has
// the row's id also where the request has failed.
func (ex *Executor) RecordFor(ctx context.Context, c *Cause, kind string, argv []string, vols []model.Volume, do func(context.Context) (string, error)) (api.Command, error) {
	by := c.Text
	id, err := ex.OpenRow(ctx, store.Intent{Kind: kind, Argv: argv, Targets: vols, Cause: by, BootID: ex.BootID}, store.HoldChange{})
	if err != nil && argv[1] != "deactivate" { // giving up never needs the journal
		return api.Command{}, err
	}
	defer ex.CloseRow(id)
	c.Text = fmt.Sprintf("%s, command %d", by, id)
	outcome, derr := do(WithCause(ctx, c))
	r := store.Result{State: model.StateCompleted, ExitCode: 0, Outcome: outcome}
	if derr != nil {
		r = store.Result{State: model.StateFailed, ExitCode: -1, Error: message.OneLine(derr.Error())}
	}
	ctx = context.WithoutCancel(ctx)
	if err != nil {
		return api.Command{Kind: kind, State: string(r.State), Argv: argv, Targets: model.Names(vols), Cause: by, Created: ex.Now(), Finished: ex.Now(), Outcome: outcome}, derr
	}
	if err := ex.Journal.Finish(ctx, id, r, store.HoldChange{}, c.TakeQueries()...); err != nil {
		ex.Log.Error("cannot journal an operator's command", "command_id", id, "err", err)
	}
	if derr != nil {
		return api.Command{ID: id}, derr
	}
	return ex.Journal.Command(ctx, id)
}

// PeerRequest journals what another host asked us to do, from its arrival to its answer.
func PeerRequest[A any](ctx context.Context, ex *Executor, peer, what string, do func(context.Context) (A, error)) (A, error) {
	var none A
	if err := ex.Signals.AwaitReady(ctx); err != nil {
		return none, err
	}
	c := &Cause{Text: "peer " + peer, Record: true}
	id, err := ex.OpenRow(ctx, store.Intent{Kind: "peer request", Argv: strings.Fields(what), Cause: c.Text, BootID: ex.BootID}, store.HoldChange{})
	if err != nil {
		return none, err
	}
	defer ex.CloseRow(id)
	c.Text = fmt.Sprintf("peer %s, command %d", peer, id)
	answer, err := do(WithCause(ctx, c))
	r := store.Result{State: model.StateCompleted, Outcome: fmt.Sprintf("%+v", answer)}
	if err != nil {
		r = store.Result{State: model.StateFailed, ExitCode: -1, Error: message.OneLine(err.Error())}
	}
	ctx = context.WithoutCancel(ctx)
	if jerr := ex.Journal.Finish(ctx, id, r, store.HoldChange{Steps: c.TakeSteps()}, c.TakeQueries()...); jerr != nil {
		ex.Log.Error("cannot journal a peer's request", "command_id", id, "err", jerr)
	}
	return answer, err
}

// PeerQuery journals a question of another host when it is answered: it changes nothing.
func PeerQuery[A any](ctx context.Context, ex *Executor, peer, what string, do func(context.Context) (A, error)) (A, error) {
	if err := ex.Signals.AwaitReady(ctx); err != nil {
		var none A
		return none, err
	}
	c := &Cause{Text: "peer " + peer, Record: true}
	began := ex.Now()
	answer, err := do(WithCause(ctx, c))
	ex.RecordPeer(context.WithoutCancel(ctx), c, what, began, answer, err)
	return answer, err
}

// RecordPeer writes what was asked and answered, and the looks made for it.
func (ex *Executor) RecordPeer(ctx context.Context, c *Cause, what string, began time.Time, answer any, err error) {
	q := store.Query{
		Intent:  store.Intent{Kind: "peer request", Argv: strings.Fields(what), Cause: c.Text, BootID: ex.BootID},
		Result:  store.Result{State: model.StateCompleted, ExitCode: -1, Outcome: message.Clip(fmt.Sprintf("%+v", answer))},
		Started: began, Duration: ex.Now().Sub(began),
	}
	if err != nil {
		q.State, q.Outcome, q.Error = model.StateFailed, "", message.OneLine(err.Error())
	}
	if jerr := ex.Journal.AddQueries(ctx, append(c.TakeQueries(), q)); jerr != nil {
		ex.Log.Error("cannot journal a peer's request", "request", what, "err", jerr)
	}
}
