package activation

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Repair is a command that `virtlvm check --fix` runs.
type Repair struct {
	Cmd    run.Cmd
	Target model.Volume // a VG, a volume, or zero
}

// Repair runs a journalled command under the VG lock. verify must confirm the result.
func (op *Operator) Repair(ctx context.Context, r Repair, by string, verify func(context.Context) error) (api.Command, error) {
	if err := op.Signals.AwaitReady(ctx); err != nil {
		return api.Command{}, err
	}
	unlock, targets := func() {}, []model.Volume(nil)
	if r.Target.VG != "" {
		var err error
		if unlock, err = op.Queues.Lock(ctx, r.Target.VG); err != nil {
			return api.Command{}, err
		}
		targets = append(targets, r.Target)
	}
	ctx = executor.WithCause(context.WithoutCancel(ctx), &executor.Cause{Text: "check --fix, " + by})
	e, err := op.Executor.Begin(ctx, "repair", r.Cmd, targets, journal.HoldChange{}, executor.Journalled)
	unlock() // verification is slow
	if err != nil {
		return api.Command{}, err
	}
	err = e.Err
	if err != nil && !e.TimedOut() {
		err = api.WrapError(executor.KindOf(err), fmt.Sprintf("'%s' failed: %s", strings.Join(r.Cmd.Argv(), " "), cmp.Or(run.LastLine(lvm.Messages(string(e.Res.Stderr))), err.Error())), err)
	}
	if verr := verify(ctx); err == nil {
		err = verr
	}
	outcome := "verified"
	if err != nil {
		outcome = api.OneLine(err.Error())
	}
	op.Executor.Finish(ctx, e, err == nil, outcome)
	op.Signals.Kick()
	if err != nil {
		return api.Command{}, api.WrapError(executor.KindOf(err), api.OneLine(err.Error()), err)
	}
	return op.Journal.Command(ctx, e.ID)
}
