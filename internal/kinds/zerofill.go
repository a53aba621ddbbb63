package kinds

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"virtlvm/internal/activation"
	"virtlvm/internal/api"
	"virtlvm/internal/backend"
	"virtlvm/internal/command"
	"virtlvm/internal/model"
)

// errZeroing is returned while a job zeroes a range; the command is continued when the job has ended.
var errZeroing = notKnown("zeroing is in progress")

// wantsZeros reports whether new raw space on an active volume is to be zeroed, or else returns the warning for it.
func (d Deps) wantsZeros(v model.Volume, z api.Zeroing) (wanted bool, warning string) {
	if z.Zero || z.NoZero || d.offloadsZeroing(v) {
		return !z.NoZero, ""
	}
	return false, "; warning: the new space was not zeroed because the storage does not offload zeroing, so a guest can read data of deleted volumes there" +
		" (--zero writes the zeros, --no-zero suppresses this warning)"
}

func checkZeroing(z api.Zeroing) error {
	if z.Zero && z.NoZero {
		return badRequest("--zero and --no-zero cannot be used together")
	}
	return nil
}

// offloadsZeroing reports whether the storage zeroes a range without being sent the zeros (WRITE SAME, Write Zeroes).
func (d Deps) offloadsZeroing(v model.Volume) bool {
	node, err := os.Readlink(d.Resolver.Root + device(v.Name()))
	if err != nil {
		return false
	}
	limit, err := os.ReadFile(filepath.Join(d.Resolver.Root, "/sys/block", filepath.Base(node), "queue/write_zeroes_max_bytes"))
	return err == nil && strings.TrimSpace(string(limit)) != "0"
}

// zeroTail zeroes a volume from an offset to its end. A large range becomes the command's job, which reports progress
// and can be cancelled. safe is called before anything is written.
func (d Deps) zeroTail(ctx context.Context, c command.Command, v model.Volume, from int64, safe func() error) error {
	small := v.Size-from <= zeroUnit
	if !small {
		r, err := d.Jobs.Look(ctx, c.Key)
		switch {
		case err != nil:
			return notKnown("%v", err)
		case r.State == backend.Running:
			return errZeroing
		case r.OK():
			return nil
		case r.Why != backend.Missing:
			if r, err = ended(ctx, d.Jobs, c.Key); err != nil {
				return notKnown("%v", err)
			}
			return errors.New("zeroing failed: " + why(d.Jobs, c, r, nil))
		}
	}
	if err := safe(); err != nil {
		return err
	}
	if small {
		return d.zeroRange(ctx, v, from)
	}
	err := d.Jobs.Start(ctx, backend.Job{
		ID: c.Key, Description: "virtlvm: zero new space of " + v.Name(), Steps: zeroSteps(device(v.Name()), v.ID.DMUUID(), from, v.Size, 0, false),
	})
	if err == nil {
		return errZeroing
	}
	if _, running := ended(ctx, d.Jobs, c.Key); running != nil { // systemd may have started it regardless
		return errZeroing
	}
	return err
}

// lookAtZeroing is Look for a command whose only job zeroes the range from..to.
func (d Deps) lookAtZeroing(ctx context.Context, key string, from, to int64) command.Sight {
	if to-from > zeroUnit {
		if s, _ := lookAtJob(ctx, d.Jobs, key); s.Where == command.Running {
			out, _, _ := d.Jobs.Output(key) // without it only the progress is missing
			s.Progress = model.Progress{Phase: "zeroing", Done: max(lastOffset(out, to)-from, 0), Total: to - from}
			return s
		}
	}
	return command.Sight{Where: command.Gone}
}

// zeroRange zeroes a volume from an offset to its end and waits for that.
func (d Deps) zeroRange(ctx context.Context, v model.Volume, from int64) error {
	for ; from < v.Size; from += zeroUnit {
		// By UUID, so that a rename cannot redirect the writes.
		if err := d.Images.Zero(ctx, "/dev/disk/by-id/dm-uuid-"+v.ID.DMUUID(), from, min(zeroUnit, v.Size-from)); err != nil {
			return api.NewError(api.KindOf(err), fmt.Sprintf("cannot zero %s: %v", v.Name(), err))
		}
	}
	return syncPath(d.Resolver.Root + device(v.Name()))
}

// createCopy creates the destination of a copy. The guest of a raw copy also sees the space that rounding up adds,
// so that is zeroed.
func (d Deps) createCopy(ctx context.Context, w activation.Work, name, format string, need, extent int64) (model.Volume, error) {
	v, err := d.Engine.Create(ctx, w, name, roundUp(need, extent))
	if err == nil && format == formatRaw && v.Size > need {
		err = d.zeroRange(ctx, v, need/extent*extent)
	}
	return v, err
}

// discardCopy removes the incomplete destination of a failed or cancelled copy. It holds guest data, so
// zero_on_delete applies. The note says why the volume was kept, if it was.
func (d Deps) discardCopy(ctx context.Context, w activation.Work, name string) (note string, err error) {
	var wipe func(model.Volume) error
	if d.ZeroFirst(vgOf(name)) {
		wipe = func(v model.Volume) error {
			err := d.zeroRange(ctx, v, 0)
			if err != nil && !again(ctx, err) {
				return inUse("%v", err)
			}
			return err
		}
	}
	return leftover(name, d.Engine.RemoveMade(ctx, w, name, wipe))
}
