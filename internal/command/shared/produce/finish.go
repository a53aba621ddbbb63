package produce

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command. It does not access the sources, whose server may be gone.
func (k sequence[A, P]) Finish(ctx context.Context, c command.Command, p P, s command.Status) (v command.Verdict, err error) {
	product := k.Product(c, p)
	defer func() {
		if err == nil && v.Outcome != command.NotYet && product.Temporary != "" {
			_ = os.RemoveAll(product.Temporary) // it also expires
		}
	}()
	if k.publisher != nil {
		return k.finishGuest(ctx, c, p, s, product)
	}
	failure, err := k.failure(ctx, c, s, product)
	if err != nil {
		return command.Verdict{}, err
	}
	return product.Conclude(ctx, k.Deps, c, failure)
}

// failure ensures that the job can no longer run, and returns why the outputs are not valid, if they are not.
func (k sequence[A, P]) failure(ctx context.Context, c command.Command, s command.Status, product Product) (string, error) {
	if !product.NoJob {
		if r, err := deps.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() {
			return deps.FailureReason(k.Jobs, c, r, s.Began), err
		}
	} else if s.Began != nil {
		return s.Began.Error(), nil
	}
	return "", nil
}

// Conclude commits the outputs, or discards them if there is a failure, and releases the command's holds.
func (p Product) Conclude(ctx context.Context, d deps.Deps, c command.Command, failure string) (_ command.Verdict, err error) {
	var note string
	if failure == "" {
		if note, failure, err = p.commit(ctx, d, c); err != nil {
			return command.Verdict{}, err
		}
	}
	if failure == "" {
		return d.Conclude(ctx, c.Key, deps.Done("%s%s", p.Success, note))
	}
	for _, out := range p.Outputs {
		note, err := out.Discard(ctx)
		if err != nil {
			return command.Verdict{}, err
		}
		failure += note
	}
	return d.Conclude(ctx, c.Key, p.failed(failure))
}

func (p Product) failed(reason string) command.Verdict {
	return deps.NotDone("cannot %s: %s", p.Action, reason)
}

// commit commits every output that it can. lost says why it could not commit the others.
func (p Product) commit(ctx context.Context, d deps.Deps, c command.Command) (note, lost string, _ error) {
	var reasons []string
	for _, out := range p.Outputs {
		state, v, err := out.State(ctx)
		if err != nil {
			return "", "", err
		}
		if state != dest.Incomplete && v.LV != "" { // committed before a crash
			note = cmp.Or(note, d.WrittenSinceNote(activation.Work{Key: c.Key}, v))
		}
		if lost, err = out.Commit(ctx); err != nil {
			return "", "", err
		} else if lost != "" {
			reasons = append(reasons, lost)
		}
	}
	return note, strings.Join(reasons, "; "), nil
}

// finishGuest is Finish for a Publisher.
func (k sequence[A, P]) finishGuest(ctx context.Context, c command.Command, p P, s command.Status, product Product) (command.Verdict, error) {
	w := activation.Work{Key: c.Key}
	outputs, err := product.observe(ctx)
	if err != nil {
		return command.Verdict{}, err
	}
	installed := slices.ContainsFunc(outputs, func(o output) bool {
		return o.state != dest.Absent && !o.volume.HasTag(model.TagIncomplete+c.Key)
	})
	published, err := k.publisher.Published(ctx, p)
	var note, failure string
	if err == nil && !published {
		// The guest may have been changed since a command that had done everything. Less proves nothing, because an erase
		// also removes the tag.
		finished := installed && len(outputs.in(dest.Incomplete)) == 0
		if failure, err = k.failure(ctx, c, s, product); err == nil && failure == "" && !finished {
			note, failure, err = k.publish(ctx, c, p, outputs)
		}
	}
	if err != nil {
		return command.Verdict{}, err
	}
	if failure != "" {
		if note, err = k.publisher.Withdraw(ctx, w, p); err != nil {
			return command.Verdict{}, err
		}
		if err := k.Intents().EndIntent(ctx, w, product.Guest); err != nil {
			return command.Verdict{}, err
		}
		return product.Conclude(deps.SilenceOf(k.Deps).Discarding(ctx), k.Deps, c, failure+note)
	}
	var more, lost string
	if !installed {
		more, err = k.publisher.Install(ctx, w, p)
	}
	if err == nil {
		_, lost, err = product.commit(ctx, k.Deps, c)
	}
	if !deps.Retryable(ctx, err) {
		err = cmp.Or(k.Intents().EndIntent(ctx, w, product.Guest), err)
	}
	switch {
	case deps.Retryable(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		lost = err.Error()
	case lost == "":
		v, err := k.Conclude(ctx, c.Key, deps.Done("%s%s%s", product.Success, note, more))
		if err != nil {
			return v, err
		}
		return k.runNext(ctx, c, v, product)
	}
	return k.Conclude(ctx, c.Key, product.failed(lost+"; the guest is defined on "+k.Host+" but cannot start: repeat the command, after undefining the guest if it is a new one, and delete what remains of "+outputs.String()))
}

// publish passes the commit point, or returns why the command has failed.
func (k sequence[A, P]) publish(ctx context.Context, c command.Command, p P, outputs observed) (note, failure string, err error) {
	if c.Cancelled != "" {
		return "", c.Cancellation(), nil
	}
	w := activation.Work{Key: c.Key}
	// Holds end with a reboot, and when a rollback begins.
	if i := slices.IndexFunc(outputs, func(o output) bool { return !k.Holds(w, o.volume) }); i >= 0 {
		return "", "the command was interrupted before " + outputs[i].name + " was complete; repeat it", nil
	}
	if note, err = k.publisher.Publish(ctx, w, p); err != nil && !deps.Retryable(ctx, err) {
		return "", err.Error(), nil
	}
	return note, "", err
}
