package newvolumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
)

// concludeGuest ends the command of a Publisher.
//
// Steps:
//  1. Publish the guest, if the job has succeeded. After a failure, withdraw it and discard the outputs.
//  2. Install it.
//  3. Commit the outputs, and end the intent.
//  4. Release the holds, and run the commands that follow.
//
// Commit point: step 1. A committed output shows that step 2 has been done.
func (k sequence[A, P]) concludeGuest(ctx context.Context, r *kind.Run[P], product Product) error {
	outputs, err := product.observe(ctx)
	if err != nil {
		return err
	}
	notes, failure, err := k.publishOnce(ctx, r, product, outputs)
	if err != nil {
		return err
	}
	if failure != nil {
		return k.withdraw(ctx, r, product, failure)
	}
	r.Committed()
	product.Notes = append(product.Notes, notes...)

	notes, lost, err := k.install(ctx, r, product, outputs)
	if r.Retries(ctx, err) {
		return err
	}
	err = cmp.Or(k.Intents().EndIntent(ctx, r.Owner(), product.Guest), err)
	if r.Retries(ctx, err) {
		return err
	}
	if lost != "" {
		err = cmp.Or(err, errors.New(lost))
	}
	if err != nil {
		return kind.Failed("cannot %s: %v; the guest is defined on %s but cannot start: repeat the command, "+
			"after undefining the guest if it is a new one, and delete what remains of %s", product.Action, err, k.Host, outputs)
	}

	product.Notes = append(product.Notes, notes...)
	return k.runNext(ctx, r.Attempt, product)
}

// publishOnce passes the commit point unless an earlier attempt has, or returns why the command has failed.
func (k sequence[A, P]) publishOnce(
	ctx context.Context, r *kind.Run[P], product Product, outputs observed,
) (_ Notes, failure, _ error) {
	isPublished, err := k.publisher.Published(ctx, r.Plan)
	if err != nil || isPublished {
		return nil, nil, err
	}
	failure, err = k.jobFailure(ctx, r.Attempt, product)
	if err != nil || failure != nil {
		return nil, failure, err
	}
	// The guest may have been changed since a command that had done everything. Less proves nothing, because an erase
	// also removes the tag.
	hasDoneEverything := outputs.anyCommittedBy(r.Key) && len(outputs.in(dest.Incomplete)) == 0
	if hasDoneEverything {
		return nil, nil, nil
	}

	if r.Cancelled != "" {
		return nil, errors.New(r.Cancellation()), nil
	}
	for _, o := range outputs {
		if !k.Locking().Holds(r.Owner(), o.volume) { // holds end with a reboot, and when a rollback begins
			return nil, fmt.Errorf("the command was interrupted before %s was complete; repeat it", o.name), nil
		}
	}
	notes, err := k.publisher.Publish(ctx, r.Owner(), r.Plan)
	if err != nil && !r.Retries(ctx, err) {
		return nil, err, nil
	}
	return notes, nil, err
}

// withdraw ends a command that has failed before its commit point.
func (k sequence[A, P]) withdraw(ctx context.Context, r *kind.Run[P], product Product, failure error) error {
	remains, err := k.publisher.Withdraw(ctx, r.Owner(), r.Plan)
	if err != nil {
		return err
	}
	if err := k.Intents().EndIntent(ctx, r.Owner(), product.Guest); err != nil {
		return err
	}
	return product.Discard(deps.SilenceOf(k.Deps).Discarding(ctx), api.Textf("%v", failure), remains...)
}

// install lets a published guest start. lost says why an output cannot be committed.
func (k sequence[A, P]) install(
	ctx context.Context, r *kind.Run[P], product Product, outputs observed,
) (notes Notes, lost string, err error) {
	if !outputs.anyCommittedBy(r.Key) {
		notes, err = k.publisher.Install(ctx, r.Owner(), r.Plan)
		if err != nil {
			return nil, "", err
		}
	}
	_, lost, err = product.commitOutputs(ctx, k.Deps, r.Attempt)
	return notes, lost, err
}

// runNext runs the commands that follow a success, and adds their results to its own.
func (k sequence[A, P]) runNext(ctx context.Context, a *kind.Attempt, product Product) error {
	a.NoteAll(product.Notes)
	if err := a.Release(ctx); err != nil {
		return err
	}

	earlier := map[string]int{}
	for i, request := range slices.Concat(product.Optional, product.Next) {
		key := "command " + a.Key + " " + request.Kind + strings.Repeat(" again", earlier[request.Kind])
		earlier[request.Kind]++
		child, err := k.Commands().Children(a.Command).SubmitAndWait(ctx, a.Command, key, request)
		isOptional := i < len(product.Optional)
		hasFailed := child.Status != command.ChildDone

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case child.Status == command.ChildRunning:
			return kind.Waiting("command %d (%s) has not finished", child.ID, request.Kind)
		case hasFailed && isOptional:
			api.Warn(ctx, api.WarnProtection, "", "%s failed: %s", request.Kind, failureOf(child, err))
		case hasFailed || err != nil:
			a.Note("the guest remains, but %s failed: %s", request.Kind, command.OneLine(failureOf(child, err)))
			return kind.Failed("%s", product.Success)
		default:
			a.NoteAll(child.Lines())
		}
	}
	return kind.Done("%s", product.Success)
}

// failureOf returns why a sub-command has not succeeded. err is that of its submission.
func failureOf(child command.Child, err error) api.Text {
	if err != nil {
		return api.Textf("%v", err)
	}
	return child.Text()
}
