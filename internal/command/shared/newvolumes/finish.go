package newvolumes

import (
	"context"
	"os"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/jobrun"
)

// finish does not access the sources, whose server may be gone.
func (k sequence[A, P]) finish(ctx context.Context, r *kind.Run[P]) error {
	product := k.Product(r.Command, r.Plan)
	outcome := k.conclude(ctx, r, product)
	if product.Temporary == "" || kind.OutcomeOf(outcome) == command.NotYet {
		return outcome
	}

	if err := r.Release(ctx); err != nil { // the next attempt still needs the directory
		return err
	}
	_ = os.RemoveAll(product.Temporary) // it also expires
	return outcome
}

func (k sequence[A, P]) conclude(ctx context.Context, r *kind.Run[P], product Product) error {
	if k.publisher != nil {
		return k.concludeGuest(ctx, r, product)
	}
	failure, err := k.jobFailure(ctx, r.Attempt, product)
	if err != nil {
		return err
	}
	if failure != nil {
		return product.Discard(ctx, api.Textf("%v", failure))
	}
	return product.Commit(ctx, k.Deps, r.Attempt)
}

// jobFailure ensures that the job can no longer run, and returns why the outputs are not valid, if they are not.
func (k sequence[A, P]) jobFailure(ctx context.Context, a *kind.Attempt, product Product) (failure, _ error) {
	startErr := a.Status.StartErr
	if product.NoJob {
		return startErr, nil
	}

	report, err := jobrun.Result(ctx, k.Jobs, a.Key)
	if err != nil || report.OK() {
		return nil, err
	}
	return command.ErrorOf(jobrun.FailureReason(k.Jobs, a.Command, report, startErr)), nil
}

// Commit ends a command whose outputs have been filled. It fails the command if one of them is lost.
func (p Product) Commit(ctx context.Context, d deps.Deps, a *kind.Attempt) error {
	writtenSince, lost, err := p.commitOutputs(ctx, d, a)
	if err != nil {
		return err
	}
	if lost != "" {
		return p.Discard(ctx, api.Text{Message: lost})
	}
	p.Notes.Add("%s", writtenSince)
	return p.done(a)
}

// Discard removes the outputs, and ends the command as a failure. The notes say what else remains.
func (p Product) Discard(ctx context.Context, reason api.Text, notes ...api.Text) error {
	failed := kind.WithNotes(p.failed("%s", reason), notes...)
	for _, out := range p.Outputs {
		remains, err := out.Discard(ctx)
		if err != nil {
			return err
		}
		failed = kind.WithNotes(failed, remains)
	}
	return failed
}

// commitOutputs commits every output that it can. lost says why it could not commit the others.
func (p Product) commitOutputs(ctx context.Context, d deps.Deps, a *kind.Attempt) (writtenSince api.Text, lost string, _ error) {
	var reasons []string
	for _, out := range p.Outputs {
		state, volume, err := out.State(ctx)
		if err != nil {
			return api.Text{}, "", err
		}
		wasCommittedEarlier := state != dest.Incomplete && volume.LV != ""
		if wasCommittedEarlier && writtenSince.Message == "" {
			writtenSince = d.Locking().WrittenSinceNote(a.Owner(), volume)
		}

		reason, err := out.Commit(ctx)
		if err != nil {
			return api.Text{}, "", err
		}
		if reason != "" {
			reasons = append(reasons, reason)
		}
	}
	return writtenSince, strings.Join(reasons, "; "), nil
}
