package volume

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// extend enlarges the volume and zeroes the added space of a raw disk. Until that is done the volume is tagged as
// incomplete, so that no guest can start with the new size and write where zeros are still to come.
func (k volumeResize) extend(ctx context.Context, c command.Command, p resizePlan, v model.Volume) error {
	raw := p.Format == deps.FormatRaw && p.Room > p.Old
	err := k.enlarge(ctx, c, p, v, raw && k.Zeroer().WantsZeros(v, p.Zeroing))
	if err == nil && raw {
		k.Zeroer().WarnUnzeroed(ctx, v, p.Zeroing)
	}
	return err
}

func (k volumeResize) enlarge(ctx context.Context, c command.Command, p resizePlan, v model.Volume, zero bool) (err error) {
	w := activation.Work{Key: c.Key}
	if p.Room <= v.Size {
		return nil
	}
	if zero {
		if v.Size != p.Old {
			return deps.InUse("its size has changed since the command was accepted; repeat the command")
		}
		if err := k.Engine.Retag(ctx, w, v, extensionTags(c.Key), nil); err != nil {
			return err
		}
	}
	err = k.Engine.Resize(ctx, w, v, p.Room)
	if !zero || deps.OutcomeUnknown(ctx, err) {
		return err
	}
	if err == nil {
		v.Size = p.Room
	}
	return cmp.Or(k.zeroAdded(ctx, c, p, v), err)
}

// zeroAdded completes what extend has begun. Unless it is to be retried, it leaves the volume untagged.
func (k volumeResize) zeroAdded(ctx context.Context, c command.Command, p resizePlan, v model.Volume) error {
	w := activation.Work{Key: c.Key}
	var failed error
	if v.Size > p.Old {
		failed = k.Zeroer().ZeroTail(ctx, c, v, p.Old, func() error { return k.unused(ctx, w, p, v) })
	}
	if deps.OutcomeUnknown(ctx, failed) {
		return failed
	}
	if failed != nil {
		alone, unread := k.HeldExclusively(ctx, w, v)
		tolerate.Log(ctx, "read the lock of a volume", unread)
		if !alone || v.Size != p.Room || k.Engine.Resize(ctx, w, v, p.Old) != nil {
			failed = fmt.Errorf("%w; the space after byte %d may contain data of deleted volumes", failed, p.Old)
		}
	}
	if err := k.Engine.Retag(ctx, w, v, nil, extensionTags(c.Key)); err != nil {
		return deps.Undetermined("%v", err)
	}
	return failed
}

// unused returns nil if it is certain that nobody has been able to write to the added space.
func (k volumeResize) unused(ctx context.Context, w activation.Work, p resizePlan, v model.Volume) error {
	user, err := k.UserOf(v)
	if err != nil {
		return err
	}
	var unused bool
	if user == nil {
		unused, err = k.HeldExclusively(ctx, w, v)
	} else {
		var capacity int64
		capacity, err = k.Virt.Capacity(ctx, user.UUID, user.Target)
		unused = capacity > 0 && capacity+p.Room-p.Size <= p.Old // Room-Size is the LUKS header
	}
	if err == nil && (!unused || v.Size != p.Room) {
		err = deps.InUse("the added space was not zeroed because it may be in use by now")
	}
	return err
}

// tagExtending + KEY accompanies the incomplete tag of that command, and means that only the added space is affected.
const tagExtending = "virtlvm.extending="

func extensionTags(key string) []string {
	return []string{model.TagIncomplete + key, tagExtending + key}
}
