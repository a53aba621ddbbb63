package guest

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/sequence"
)

// newVolume runs the steps of guest.add-disk and guest.insert: it creates a volume, attaches it, and deletes it if that fails.
type newVolume struct {
	sequence.Runner
	create, attach api.CommandRequest
	volume         string
	action         string // completes "cannot"
	note           string // is appended to a success
}

// advance is deps.Command.Finish.
func (n newVolume) advance(ctx context.Context, c command.Command) (command.Verdict, error) {
	steps, last, err := n.Steps(ctx, c)
	if err != nil {
		return command.Verdict{}, err
	}
	succeeded := last.Status == command.ChildDone
	switch last.Kind {
	case "":
		if why := n.submitUnlessHalted(ctx, c, steps, n.create); why != "" {
			return n.failed(why), ctx.Err()
		}
	case n.create.Kind:
		if !succeeded {
			return n.failed(last.Result()), nil
		}
		if why := n.submitUnlessHalted(ctx, c, steps, n.attach); why != "" {
			return n.undo(ctx, c, steps, why)
		}
	case api.KindGuestAttach:
		if !succeeded {
			return n.undo(ctx, c, steps, last.Result())
		}
		return deps.WithResult(deps.Done("%s%s", last.Result(), n.note), last.Answer)
	default:
		return n.failed(n.whyUndone(c, steps) + n.remainder(succeeded)), nil
	}
	return sequence.Submitted(), nil
}

// submitUnlessHalted returns why a step was not submitted, or "".
func (n newVolume) submitUnlessHalted(ctx context.Context, c command.Command, done []command.Child, step api.CommandRequest) string {
	if why := n.Halted(c); why != "" {
		return why
	}
	if err := n.Submit(ctx, c, done, step); err != nil {
		return err.Error()
	}
	return ""
}

// undo deletes the new volume. It leaves it after a restart of the host, because somebody may have used it since.
func (n newVolume) undo(ctx context.Context, c command.Command, done []command.Child, why string) (command.Verdict, error) {
	if c.Rebooted || ctx.Err() != nil {
		return n.failed(why + n.remainder(false)), ctx.Err()
	}
	if done[len(done)-1].Kind != api.KindGuestAttach { // no step records the reason
		api.Warn(ctx, api.WarnOther, "", "%s", why)
	}
	err := n.Submit(ctx, c, done, command.NewRequest(api.KindVolumeDelete, n.Host, api.DeleteArgs{Volume: n.volume}))
	if err != nil {
		return n.failed(why + n.remainder(false)), ctx.Err()
	}
	return sequence.Submitted(), nil
}

// whyUndone returns the reason for the deletion.
func (n newVolume) whyUndone(c command.Command, steps []command.Child) string {
	if before := steps[len(steps)-2]; before.Kind == api.KindGuestAttach {
		return before.Result()
	}
	return cmp.Or(n.Halted(c), "its attachment was refused")
}

func (n newVolume) failed(why string) command.Verdict {
	return deps.NotDone("cannot %s: %s", n.action, why)
}

func (n newVolume) remainder(deleted bool) string {
	if deleted {
		return ""
	}
	return "; its volume remains: see " + api.Advise("virtlvm volume show %s", n.volume)
}
