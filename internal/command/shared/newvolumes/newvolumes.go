// Package newvolumes is the sequence of a command that fills new destinations: create them, run a job, optionally publish
// a guest, and then commit or discard them all. It survives a crash between any two steps.
package newvolumes

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/engine/activation"
)

// Producer is a command type with arguments A and a stored plan P. Plan, Explain, Unplanned and Result are those of kind.Type.
type Producer[A, P any] interface {
	Plan(ctx context.Context, args A) (command.Plan, error)
	Explain(ctx context.Context, d *command.Description, p P) error
	Unplanned(args A) P
	// Product describes the command without any I/O. If the executor never replied, p is that of Unplanned.
	Product(c command.Command, p P) Product
	// Prepare locks the sources and checks them again, creates the outputs, and returns the steps that fill them.
	Prepare(ctx context.Context, w activation.Owner, p P, outputs []dest.Dest) ([]job.Step, error)
	Result(ctx context.Context, c command.Command, p P) any
}

// Placer is a Producer that selects its executor. Any other runs on the host that was asked.
type Placer[A any] interface {
	Place(ctx context.Context, args A) (host string, err error)
}

// Product describes what a command creates.
type Product struct {
	Outputs []dest.Dest
	Action  string // such as "import a.img to vg/a"; it names the job and starts the reason of a failure
	Success string // the summary of the result
	Notes   Notes  // they follow Success
	NoJob   bool   // Prepare returns no steps
	Guest   string // UUID of the guest in whose record Publish stores an intent
	// Temporary is a local directory that is removed when the command ends.
	Temporary string
	// Next are commands that a Publisher submits after its success, one after the other. A failure does not undo it.
	Next []api.CommandRequest
	// Optional are submitted before Next. Their failure is only a warning.
	Optional []api.CommandRequest

	claimed string // the name of ClaimName
}

// ClaimName makes the first output claim the name of a new guest, so that guestcheck.Names.WithName needs no lock. The UUID of the
// guest must be new, because the claim does not keep others from taking that.
func (p *Product) ClaimName(name string) {
	if len(p.Outputs) == 0 {
		return
	}
	if first, isVolume := p.Outputs[0].(dest.Volume); isVolume {
		first.Claims = []string{guestcheck.NamingTag(name)}
		p.Outputs[0] = first
		p.claimed = name
	}
}

// Publisher is a Producer whose commit point is the definition of a guest. Before that, a failure discards the outputs.
// Afterwards the command only rolls forward. The outputs remain incomplete throughout, so the guest cannot start early.
type Publisher[P any] interface {
	// Published reports whether the commit point has been passed.
	Published(ctx context.Context, p P) (bool, error)
	// Publish passes it. The job has succeeded, and the command has held all outputs without interruption.
	Publish(ctx context.Context, w activation.Owner, p P) (Notes, error)
	// Install does what remains before the guest may start. It is not repeated once an output has been committed.
	Install(ctx context.Context, w activation.Owner, p P) (Notes, error)
	// Withdraw removes what a failed Publish has left. The notes say what remains.
	Withdraw(ctx context.Context, w activation.Owner, p P) (Notes, error)
}

// Kind turns a Producer, which may also be a Placer and a Publisher, into a command type.
func Kind[A, P any](d deps.Deps, p Producer[A, P]) command.Kind {
	publisher, _ := p.(Publisher[P])
	k := sequence[A, P]{d, p, publisher}
	declared := kind.Type[A, P]{
		Plan:    p.Plan,
		Explain: p.Explain,
		Work:    k.work,
		Judge: func(ctx context.Context, r *kind.Run[P]) error {
			return p.Product(r.Command, r.Plan).Judge(ctx, d, r.Attempt)
		},
		Unplanned: p.Unplanned,
		Result:    func(ctx context.Context, r *kind.Run[P]) any { return p.Result(ctx, r.Command, r.Plan) },
	}
	if placer, isPlaced := p.(Placer[A]); isPlaced {
		declared.Place = placer.Place
	}
	return kind.New(d.Engine, declared)
}

type sequence[A, P any] struct {
	deps.Deps
	Producer[A, P]
	publisher Publisher[P] // nil if there is none
}

func (k sequence[A, P]) work(p P) kind.Work[P] {
	work := kind.Job(k.Jobs, k.start, k.finish)
	if k.Product(command.Command{}, p).NoJob {
		work.Status = nil
	}
	return work
}

func (k sequence[A, P]) start(ctx context.Context, r *kind.Run[P]) error {
	product := k.Product(r.Command, r.Plan)
	if product.claimed != "" { // otherwise one of two rivals would fail only after its copy
		if err := k.GuestNames().CheckUnclaimed(ctx, r.Owner(), product.claimed); err != nil {
			return err
		}
	}
	steps, err := k.Prepare(ctx, r.Owner(), r.Plan, product.Outputs)
	if err != nil || product.NoJob {
		return err
	}
	return jobrun.Start(ctx, k.Jobs, r.Key, product.Action, steps)
}
