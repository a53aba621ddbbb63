package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// removeOnly removes a volume without zeroing it. Retries can continue for hours, so the command must have held the
// volume without interruption.
func (k volumeErase) removeOnly(ctx context.Context, w activation.Work, c command.Command, p erasePlan, v model.Volume, there bool, began error) (command.Verdict, error) {
	if there && c.Cancelled != "" {
		return k.refused(ctx, w, p, c.Cancellation())
	}
	if there && began == nil {
		alone, err := k.HeldExclusively(ctx, w, v)
		if err != nil {
			return command.Verdict{}, err
		}
		if !alone {
			return k.refused(ctx, w, p, "it may have been modified because the command lost its exclusive lock (this host restarted, or the lock was released manually); repeat the command to delete it anyway")
		}
	}
	return k.removed(ctx, w, p, v, there, began)
}

// removed removes the volume if it still exists. began is the error of Start.
func (k volumeErase) removed(ctx context.Context, w activation.Work, p erasePlan, v model.Volume, there bool, began error) (command.Verdict, error) {
	zeroed := ""
	if p.Zero {
		zeroed = " after zeroing it" + p.how()
	}
	if !there {
		return k.Conclude(ctx, w.Key, deps.Done("deleted %s%s", p.Volume, zeroed))
	}
	if began != nil {
		return k.refused(ctx, w, p, began.Error())
	}
	err := k.Engine.Remove(ctx, w, v)
	switch api.KindOf(err) {
	case api.KindInUse, api.KindHeld, api.KindUnsupported, api.KindOutOfScope:
		// Retrying does not help. A zeroed volume is complete.
		if p.Zero {
			if err := k.complete(ctx, w, v); err != nil {
				return command.Verdict{}, err
			}
			return k.refused(ctx, w, p, fmt.Sprintf("%v; the volume was zeroed but still exists", err))
		}
		return k.refused(ctx, w, p, err.Error())
	}
	if err != nil {
		return command.Verdict{}, err
	}
	return deps.Done("deleted %s%s", p.Volume, zeroed), nil
}
