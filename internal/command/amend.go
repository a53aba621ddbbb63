package command

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/journal"
)

// Planner gives a running command access to its own plan. A plan is made without locks, so what it has computed from a stored
// value is stale by the time that the command has locked that value. The command then calls Replan, or corrects the plan
// itself, and calls Amend before it changes anything. A repetition thus finds the plan that may have been carried out.
type Planner interface {
	// Replan returns the encoded record of a new plan, without storing it.
	Replan(ctx context.Context) (json.RawMessage, error)
	// Store replaces the encoded record.
	Store(ctx context.Context, record json.RawMessage) error
}

type plannerKey struct{}

// WithPlanner returns the context for the Start and Finish of a command.
func WithPlanner(ctx context.Context, p Planner) context.Context {
	return context.WithValue(ctx, plannerKey{}, p)
}

var errNotRunning = errors.New("only a running command can change its plan")

// Replan plans the command of a context again. It fails if the new plan has another target, or differs from one that the user
// has confirmed.
func Replan[P any](ctx context.Context) (P, error) {
	var plan P
	planner, found := ctx.Value(plannerKey{}).(Planner)
	if !found {
		return plan, errNotRunning
	}
	record, err := planner.Replan(context.WithValue(ctx, replanKey{}, true))
	if err != nil {
		return plan, err
	}
	err = json.Unmarshal(record, &plan)
	return plan, err
}

type replanKey struct{}

// IsReplan reports, in Plan, whether the command has been accepted with an earlier plan.
func IsReplan(ctx context.Context) bool { return ctx.Value(replanKey{}) != nil }

// Amend replaces the stored plan of the command of a context.
func Amend(ctx context.Context, plan any) error {
	planner, found := ctx.Value(plannerKey{}).(Planner)
	if !found {
		return errNotRunning
	}
	record, err := json.Marshal(plan)
	if err != nil {
		return err
	}
	return planner.Store(ctx, record)
}

// journalled is the Planner of a command in the journal.
type journalled struct {
	manager *Manager
	entry   journal.Entry
}

func (j journalled) Replan(ctx context.Context) (json.RawMessage, error) {
	var warnings []api.Warning
	plan, record, err := j.manager.prepare(ctx, j.entry.Cause, j.entry.Kind, j.entry.Args, &warnings)
	if err != nil {
		return nil, err
	}
	for _, target := range plan.Targets {
		isReserved := slices.ContainsFunc(j.entry.Targets, func(t Target) bool { return t.Volume == target.Volume })
		if !isReserved {
			return nil, api.Errorf(api.KindInUse, "%s was changed after the command was submitted; repeat the command", target.Name)
		}
	}
	for _, w := range warnings {
		api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
	}
	return record, nil
}

func (j journalled) Store(ctx context.Context, record json.RawMessage) error {
	amended, err := j.manager.Journal.Change(ctx, j.entry.ID, func(e *journal.Entry) error {
		e.Plan = record
		return nil
	})
	if err != nil {
		return err
	}
	j.manager.changed(ctx, amended) // the origin judges by its copy of the plan if this host fails
	return nil
}
