package deps

import (
	"bytes"
	"context"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
)

// Command is command.Kind and command.Placer with decoded arguments A and a decoded plan P. Cancel and Investigate
// decode for themselves, because there may be no plan.
type Command[A, P any] interface {
	DirectCommand[A, P]
	Start(ctx context.Context, c command.Command, p P) error
	Status(ctx context.Context, c command.Command, p P) (command.Status, error)
	// Cancel must also work for a command whose plan was lost with the journal; see DecodeKnownPlan.
	Cancel(ctx context.Context, c command.Command) error
}

// DirectCommand is a Command without a job. Finish does the work, and is repeated until it returns a verdict.
// Wrap it with Direct or Stepwise, which say what happens after a cancellation or a restart of the host.
type DirectCommand[A, P any] interface {
	Place(ctx context.Context, args A) (host string, err error)
	Plan(ctx context.Context, args A) (command.Plan, error)
	// Explain is that of command.Explainer. p is what Plan has just returned, including its unexported fields.
	Explain(ctx context.Context, d *command.Description, p P) error
	Finish(ctx context.Context, c command.Command, p P, s command.Status) (command.Verdict, error)
	Investigate(ctx context.Context, c command.Command) (command.Verdict, error)
	// Result returns the typed result of a command that has succeeded.
	Result(ctx context.Context, c command.Command, p P) any
}

// Typed adapts a Command to the command framework. Every call that reads the VGs has a view: the
// command's, or else one of its own.
func Typed[A, P any](c Command[A, P]) command.Kind { return typed[A, P]{c} }

type typed[A, P any] struct{ Command[A, P] }

func (typed[A, P]) IsBrief() bool { return false }

func (t typed[A, P]) Place(ctx context.Context, args json.RawMessage) (string, error) {
	var a A
	if DecodeArgs(args, &a) != nil {
		return "", nil // Plan reports it
	}
	return t.Command.Place(view.Ensure(ctx), a)
}

func (t typed[A, P]) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	var a A
	if err := DecodeArgs(args, &a); err != nil {
		return command.Plan{}, err
	}
	return t.Command.Plan(view.Ensure(ctx), a)
}

func (t typed[A, P]) Explain(ctx context.Context, d *command.Description, plan command.Plan) error {
	p, ok := plan.Record.(P)
	if !ok { // the record has another type with the same JSON
		stored, _ := json.Marshal(plan.Record)
		if err := DecodePlan(command.Command{Plan: stored}, &p); err != nil {
			return err
		}
	}
	return t.Command.Explain(view.Ensure(ctx), d, p)
}

func (t typed[A, P]) Start(ctx context.Context, c command.Command) error {
	var p P
	if err := DecodePlan(c, &p); err != nil {
		return err
	}
	return t.Command.Start(view.Ensure(ctx), c, p)
}

func (t typed[A, P]) Status(ctx context.Context, c command.Command) (command.Status, error) {
	var p P
	if err := DecodePlan(c, &p); err != nil {
		return command.Status{}, err
	}
	return t.Command.Status(ctx, c, p)
}

func (t typed[A, P]) Finish(ctx context.Context, c command.Command, s command.Status) (command.Verdict, error) {
	var p P
	if err := DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	ctx = view.Ensure(ctx)
	v, err := t.Command.Finish(ctx, c, p, s)
	if err != nil || v.Outcome != command.Done || v.Answer != nil {
		return v, err
	}
	return WithResult(v, t.Result(ctx, c, p))
}

func (t typed[A, P]) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	v, err := t.Command.Investigate(ctx, c)
	var p P
	if err != nil || v.Outcome != command.Done || DecodePlan(c, &p) != nil {
		return v, err
	}
	return WithResult(v, t.Result(ctx, c, p))
}

func (t typed[A, P]) Tend(ctx context.Context, c command.Command, s command.Status) error {
	if tender, ok := t.Command.(command.Tender); ok {
		return tender.Tend(ctx, c, s)
	}
	return nil
}

// DecodeArgs reads the arguments of a request strictly.
func DecodeArgs(args json.RawMessage, into any) error {
	dec := json.NewDecoder(bytes.NewReader(args))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return BadRequest("invalid arguments: %v", err)
	}
	return nil
}

// DecodePlan decodes the stored plan of a command.
func DecodePlan(c command.Command, into any) error {
	if err := json.Unmarshal(c.Plan, into); err != nil {
		return api.Errorf(api.KindInternal, "cannot read the plan of command %s: %v", c.Key, err)
	}
	return nil
}

// DecodeKnownPlan is DecodePlan, but leaves into unchanged if there is no plan.
func DecodeKnownPlan(c command.Command, into any) error {
	if len(c.Plan) == 0 {
		return nil
	}
	return DecodePlan(c, into)
}

// DecodePlanOrArgs decodes the plan, or the arguments if the executor never replied. It may still have accepted the
// request.
func DecodePlanOrArgs(c command.Command, plan, args any) error {
	if len(c.Plan) == 0 {
		return DecodeArgs(c.Args, args)
	}
	return DecodePlan(c, plan)
}
