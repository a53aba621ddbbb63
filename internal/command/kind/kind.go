// Package kind owns the life cycle of a command. A type declares its plan and its work, and this package decodes arguments and
// plans, decides whether an error is retried, releases the command's holds and joins its result.
package kind

import (
	"context"
	"encoding/json"

	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
)

// Type declares a command type with the arguments A and the stored plan P. The contract of command.Kind applies to its functions.
type Type[A, P any] struct {
	// Brief is set if the commands usually end within seconds, so that another request waits for one instead of being refused.
	Brief bool
	// Place selects the executor; "" means this host, as does a nil function.
	Place func(context.Context, A) (host string, err error)
	// Plan validates a request. Its Record is a P.
	Plan func(context.Context, A) (command.Plan, error)
	// Explain receives what Plan has just returned, including its unexported fields.
	Explain func(context.Context, *command.Description, P) error
	// Action names the work in a failure, after "cannot": "rename guest a". Only Attempt.Fail uses it.
	Action func(P) string
	// Work chooses the work for a plan. Most types have only one; see Always.
	Work func(P) Work[P]
	// Judge determines the outcome while the executor is unavailable, and changes nothing. It returns what Work.Finish returns.
	Judge func(context.Context, *Run[P]) error
	// Result returns the typed result of a success, unless the work has called Attempt.SetResult.
	Result func(context.Context, *Run[P]) any

	// An executor may have accepted a command without replying, so Judge and Work.Cancel can meet a command without a plan. Judge
	// is then not called if Evidence is set, which names what the administrator must check instead. Otherwise the plan is that
	// of Unplanned, or the zero value.
	Evidence  func(A) string
	Unplanned func(A) P
}

// Holds releases what a command holds on this host. Its error has api.KindInUse if only open volumes remain.
type Holds interface {
	ReleaseHolds(ctx context.Context, key string) error
}

// Kind is everything that the result of New implements.
type Kind interface {
	command.Kind
	command.Briefer
	command.Explainer
	command.Placer
	command.WhileRunner
}

// New returns the command.Kind of a type. Every call that reads the VGs has a view: the command's, or else one of its own.
func New[A, P any](holds Holds, t Type[A, P]) command.Kind { return adapter[A, P]{holds, t} }

type adapter[A, P any] struct {
	holds    Holds
	declared Type[A, P]
}

func (k adapter[A, P]) IsBrief() bool { return k.declared.Brief }

func (k adapter[A, P]) Place(ctx context.Context, encoded json.RawMessage) (string, error) {
	var args A
	if k.declared.Place == nil || DecodeArgs(encoded, &args) != nil {
		return "", nil //nolint:nilerr // Plan reports it
	}
	return k.declared.Place(view.Ensure(ctx), args)
}

func (k adapter[A, P]) Plan(ctx context.Context, encoded json.RawMessage) (command.Plan, error) {
	var args A
	if err := DecodeArgs(encoded, &args); err != nil {
		return command.Plan{}, err
	}
	return k.declared.Plan(view.Ensure(ctx), args)
}

func (k adapter[A, P]) Explain(ctx context.Context, d *command.Description, planned command.Plan) error {
	plan, err := recordOf[P](planned)
	if err != nil {
		return err
	}
	return k.declared.Explain(view.Ensure(ctx), d, plan)
}

func (k adapter[A, P]) Start(ctx context.Context, c command.Command) error {
	r, err := k.planned(c, command.Status{})
	if err != nil {
		return err
	}
	start := k.declared.Work(r.Plan).Start
	if start == nil {
		return nil
	}
	return start(view.Ensure(ctx), r)
}

func (k adapter[A, P]) Status(ctx context.Context, c command.Command) (command.Status, error) {
	r, err := k.planned(c, command.Status{})
	if err != nil {
		return command.Status{}, err
	}
	status := k.declared.Work(r.Plan).Status
	if status == nil {
		return command.Status{State: command.Ended}, nil
	}
	return status(ctx, r)
}

func (k adapter[A, P]) WhileRunning(ctx context.Context, c command.Command, s command.Status) error {
	r, err := k.planned(c, s)
	if err != nil {
		return err
	}
	whileRunning := k.declared.Work(r.Plan).WhileRunning
	if whileRunning == nil {
		return nil
	}
	return whileRunning(ctx, r)
}

func (k adapter[A, P]) Cancel(ctx context.Context, c command.Command) error {
	r, err := k.perhapsPlanned(c)
	if err != nil {
		return err
	}
	cancel := k.declared.Work(r.Plan).Cancel
	if cancel == nil {
		return nil
	}
	return cancel(ctx, r)
}

func (k adapter[A, P]) Finish(ctx context.Context, c command.Command, s command.Status) (command.Verdict, error) {
	r, err := k.planned(c, s)
	if err != nil {
		return command.Verdict{}, err
	}
	ctx = view.Ensure(ctx)
	verdict, err := verdictOf(k.declared.Work(r.Plan).Finish(ctx, r))
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	if err := r.Release(ctx); err != nil {
		return command.Verdict{}, err
	}
	return k.complete(ctx, r, verdict)
}

func (k adapter[A, P]) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if len(c.Plan) == 0 && k.declared.Evidence != nil {
		var args A
		if err := DecodeArgs(c.Args, &args); err != nil {
			return command.Verdict{}, err
		}
		return verdictOf(NeverAcknowledged(c, k.declared.Evidence(args)))
	}

	r, err := k.perhapsPlanned(c)
	if err != nil {
		return command.Verdict{}, err
	}
	verdict, err := verdictOf(k.declared.Judge(ctx, r))
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	return k.complete(ctx, r, verdict)
}

// complete adds the notes to a final verdict, and the typed result to that of a success.
func (k adapter[A, P]) complete(ctx context.Context, r *Run[P], verdict command.Verdict) (command.Verdict, error) {
	for _, note := range r.notes {
		verdict = verdict.WithNote(note)
	}
	canDescribe := verdict.Outcome == command.Done && r.IsPlanned && k.declared.Result != nil
	if r.result == nil && canDescribe {
		r.result = k.declared.Result(ctx, r)
	}
	if r.result == nil {
		return verdict, nil
	}

	answer, err := json.Marshal(r.result)
	verdict.Answer = answer
	return verdict, err
}
