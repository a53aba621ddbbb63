// Package produce is the sequence of a command that fills new destinations: create them, run a job, optionally publish
// a guest, and then commit or discard them all. It survives a crash between any two steps.
package produce

import (
	"context"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/engine/activation"
)

// Producer is a command type with arguments A and a stored plan P. Place, Plan, Explain and Result are those of deps.Command.
type Producer[A, P any] interface {
	Place(ctx context.Context, args A) (host string, err error)
	Plan(ctx context.Context, args A) (command.Plan, error)
	Explain(ctx context.Context, d *command.Description, p P) error
	// Product describes the command without any I/O. If the executor never replied, p is decoded from the arguments.
	Product(c command.Command, p P) Product
	// Prepare locks the sources and checks them again, creates the outputs, and returns the steps that fill them.
	Prepare(ctx context.Context, w activation.Work, p P, outputs []dest.Dest) ([]job.Step, error)
	Result(ctx context.Context, c command.Command, p P) any
}

// Product describes what a command creates.
type Product struct {
	Outputs []dest.Dest
	Action  string // such as "import a.img to vg/a"; it names the job and starts the reason of a failure
	Success string // the reason of the verdict
	NoJob   bool   // Prepare returns no steps
	Guest   string // UUID of the guest in whose record Publish stores an intent
	// Temporary is a local directory that is removed when the command ends.
	Temporary string
	// Next are commands that a Publisher submits after its success, one after the other. A failure does not undo it.
	Next []api.CommandRequest
	// Optional are submitted before Next. Their failure is only a warning.
	Optional []api.CommandRequest
}

// Publisher is a Producer whose commit point is the definition of a guest. Before that, a failure discards the outputs.
// Afterwards the command only rolls forward. The outputs remain incomplete throughout, so the guest cannot start early.
type Publisher[P any] interface {
	// Published reports whether the commit point has been passed.
	Published(ctx context.Context, p P) (bool, error)
	// Publish passes it. The job has succeeded, and the command has held all outputs without interruption.
	Publish(ctx context.Context, w activation.Work, p P) (note string, err error)
	// Install does what remains before the guest may start. It is not repeated once an output has been committed.
	Install(ctx context.Context, w activation.Work, p P) (note string, err error)
	// Withdraw removes what a failed Publish has left. The note says what remains.
	Withdraw(ctx context.Context, w activation.Work, p P) (note string, err error)
}

// Kind turns a Producer, which may also be a Publisher, into a command type.
func Kind[A, P any](d deps.Deps, p Producer[A, P]) command.Kind {
	publisher, _ := p.(Publisher[P])
	return deps.Typed(sequence[A, P]{d, p, publisher})
}

type sequence[A, P any] struct {
	deps.Deps
	Producer[A, P]
	publisher Publisher[P] // nil if there is none
}

func (k sequence[A, P]) Start(ctx context.Context, c command.Command, p P) error {
	product := k.Product(c, p)
	steps, err := k.Prepare(ctx, activation.Work{Key: c.Key}, p, product.Outputs)
	if err != nil || product.NoJob {
		return err
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, product.Action, steps)
}

func (k sequence[A, P]) Status(ctx context.Context, c command.Command, p P) (command.Status, error) {
	if k.Product(c, p).NoJob {
		return command.Status{Where: command.Ended}, nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (k sequence[A, P]) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p P
	if len(c.Plan) == 0 {
		_ = json.Unmarshal(c.Args, &p) //nolint:errcheck // fields that only the arguments have are of no use here
	} else if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	return k.Product(c, p).Investigate(ctx, k.Deps, c)
}
