package guest

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/sequence"
)

// newVolume runs the steps of guest.add-disk and guest.insert: it creates a volume, attaches it, and deletes it if that fails.
type newVolume struct {
	sequence.Runner
	create, attach api.CommandRequest
	volume         string
	action         string // completes "cannot"
	note           string // follows a success
}

// advance is kind.Work.Finish. The result of a success is that of the attachment.
func (n newVolume) advance(ctx context.Context, r *kind.Attempt) error {
	steps, last, err := n.Steps(ctx, r.Command)
	if err != nil {
		return err
	}
	succeeded := last.Status == command.ChildDone
	switch last.Kind {
	case "":
		if why := n.submitUnlessHalted(ctx, r.Command, steps, n.create); why != nil {
			return n.fail(ctx, why)
		}
	case n.create.Kind:
		if !succeeded {
			return n.fail(ctx, last.Lines())
		}
		if why := n.submitUnlessHalted(ctx, r.Command, steps, n.attach); why != nil {
			return n.undo(ctx, r, steps, why)
		}
	case api.KindGuestAttach:
		if !succeeded {
			return n.undo(ctx, r, steps, last.Lines())
		}
		r.Note("%s", n.note)
		r.SetResult(last.Answer)
		return kind.DoneWith(last.Lines()...)
	default:
		if !succeeded {
			n.noteRemainder(r)
		}
		return n.fail(ctx, n.whyUndone(r.Command, steps))
	}
	return sequence.StepRuns()
}

// submitUnlessHalted returns why a step was not submitted, or nil.
func (n newVolume) submitUnlessHalted(ctx context.Context, c command.Command, done []command.Child, step api.CommandRequest) []api.Text {
	if why := n.Halted(c); why != "" {
		return []api.Text{{Message: why}}
	}
	if err := n.Submit(ctx, c, done, step); err != nil {
		return []api.Text{api.Textf("%v", err)}
	}
	return nil
}

// undo deletes the new volume. It leaves it after a restart of the host, because somebody may have used it since.
func (n newVolume) undo(ctx context.Context, r *kind.Attempt, done []command.Child, why []api.Text) error {
	if r.Rebooted || ctx.Err() != nil {
		n.noteRemainder(r)
		return n.fail(ctx, why)
	}
	if done[len(done)-1].Kind != api.KindGuestAttach { // no step records the reason
		api.Warn(ctx, api.WarnOther, "", "%s", command.JoinTexts(why, "; "))
	}
	err := n.Submit(ctx, r.Command, done, command.NewRequest(api.KindVolumeDelete, n.Host, api.DeleteArgs{Volume: n.volume}))
	if err != nil {
		n.noteRemainder(r)
		return n.fail(ctx, why)
	}
	return sequence.StepRuns()
}

// whyUndone returns the reason for the deletion.
func (n newVolume) whyUndone(c command.Command, steps []command.Child) []api.Text {
	if before := steps[len(steps)-2]; before.Kind == api.KindGuestAttach {
		return before.Lines()
	}
	return []api.Text{{Message: cmp.Or(n.Halted(c), "its attachment was refused")}}
}

// fail leaves the command to the next daemon if this one is stopping, which may be the reason.
func (n newVolume) fail(ctx context.Context, why []api.Text) error {
	failed := kind.Failed("cannot %s: %s", n.action, why[0])
	return cmp.Or(ctx.Err(), kind.WithNotes(failed, why[1:]...))
}

func (n newVolume) noteRemainder(r *kind.Attempt) {
	r.Note("its volume remains: see %s", api.Advise("virtlvm volume show %s", n.volume))
}
