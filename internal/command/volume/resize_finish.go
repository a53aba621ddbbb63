package volume

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

func (k volumeResize) Finish(ctx context.Context, c command.Command, p resizePlan, s command.Status) (command.Verdict, error) {
	w := activation.Work{Key: c.Key}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}
	if err == nil && v.ID != p.ID {
		err = deps.InUse("%s was replaced by another volume after the command was submitted; repeat the command", p.Volume)
	}
	if err == nil && v.HasTag(model.TagIncomplete+c.Key) {
		err = k.zeroAdded(ctx, c, p, v)
	}
	how := ""
	switch {
	case err == nil && c.Cancelled != "" && v.Size == p.Old && !k.resized(ctx, p, v):
		err = fmt.Errorf("it was cancelled: %s", c.Cancelled)
	case err == nil:
		how, err = k.resize(ctx, c, p, v, s.Began)
	}
	if err == nil && v.Thin() && p.Format == deps.FormatQcow2 {
		err = markThin(ctx, k.Deps, w, v, p.Size)
	}
	if deps.OutcomeUnknown(ctx, err) {
		return command.Verdict{}, err
	}
	if p.Retained {
		k.Engine.RetainVolume(ctx, w, v)
	}
	note, backErr := deps.ReleaseHolds(ctx, k.Engine, c.Key)
	if backErr != nil {
		return command.Verdict{}, backErr
	}
	if err != nil {
		what := "cannot resize " + p.Volume + ": "
		return deps.NotDone("%s%s%s%s", what, strings.TrimPrefix(err.Error(), what), k.grown(ctx, p), note), nil
	}
	if p.Format == deps.FormatQcow2 {
		k.FitCache(ctx, p.Volume)
	}
	return deps.Done("%s%s", how, note), nil
}

// resized reports whether the image has its new size: the daemon may have stopped between that and the verdict.
func (k volumeResize) resized(ctx context.Context, p resizePlan, v model.Volume) bool {
	if p.Format == deps.FormatRaw {
		return v.Size == cmp.Or(p.Room, p.Size) && v.Size != p.Old
	}
	return k.Engine.Describe(ctx, v, p.Format).VirtualSize() == deps.RoundUp(p.Size, deps.Sector)
}

// grown returns a note if the volume was extended but its image or guest was not.
func (k volumeResize) grown(ctx context.Context, p resizePlan) string {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil || v.ID != p.ID || v.Size == p.Old || p.Shrink {
		return ""
	}
	return fmt.Sprintf("; the volume itself was extended to %s, and its data is intact: correct the cause, then repeat the command with --size %dB", api.FormatSize(v.Size), p.Size)
}

func (k volumeResize) summary(p resizePlan, user *deps.User, room int64) string {
	text := fmt.Sprintf("resized %s to %s", p.Volume, api.FormatSize(room))
	if p.Format == deps.FormatQcow2 {
		size := api.FormatSize(deps.RoundUp(p.Size, deps.Sector))
		text = fmt.Sprintf("resized the disk on %s to %s (the volume has %s)", p.Volume, size, api.FormatSize(room))
	}
	if user != nil {
		text += fmt.Sprintf("; guest %s sees the new size on disk %s", user.Guest, user.Target)
	}
	return text
}

// Investigate implements deps.Command. Every host sees the size of the volume, which decides the outcome for a raw
// disk but not for an image.
func (k volumeResize) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p resizePlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.ResizeArgs); err != nil {
		return command.Verdict{}, err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	switch {
	case deps.IsNotFound(err), err == nil && len(c.Plan) > 0 && v.ID != p.ID:
		return deps.NotDone("cannot resize %s: it was removed or replaced", p.Volume), nil
	case err != nil:
		return command.Verdict{}, err
	case p.Add: // only the plan has the absolute size
		return deps.NeverAcknowledged(c, v.Name()), nil
	}
	if known := v.Format(); p.Format == "" && known != "" {
		p.Format = known
	}
	extent, _, err := k.Engine.ExtentSize(ctx, v.VG)
	if err != nil {
		return command.Verdict{}, err
	}
	room, err := k.Sizer().VolumeSize(ctx, p.Format, p.Size, extent)
	room, zeroing := cmp.Or(p.Room, room), v.HasTag(model.TagIncomplete+c.Key)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case p.Format != deps.FormatQcow2 && v.Size == room && !zeroing:
		return deps.Done("resized %s to %s", v.Name(), api.FormatSize(v.Size)), nil
	}
	// The executor may be alive and have lost only its journal.
	if err := k.LeftByExecutor(ctx, c, v); err != nil {
		return deps.NotYet("the command may still be running: %v", err), nil
	}
	switch {
	case zeroing:
		return deps.NotDone("cannot resize %s: %s went down while the added space was being zeroed; the guest's data is intact, but the added space may contain data of deleted volumes; start its guest with 'virtlvm guest start', or repeat the command", v.Name(), c.Executor), nil
	case p.Format != deps.FormatQcow2, !p.Shrink && v.Size < room: // the volume grows before its image
		return deps.NotDone("cannot resize %s: its size is still %s, and %s is unavailable", v.Name(), api.FormatSize(v.Size), c.Executor), nil
	}
	return deps.NotYet("%s is unavailable, and the virtual size of the image on %s (%s allocated) cannot be determined; check it, then run 'virtlvm command resolve'", c.Executor, v.Name(), api.FormatSize(v.Size)), nil
}

func (volumeResize) Result(_ context.Context, _ command.Command, p resizePlan) any {
	v := model.Volume{ID: p.ID, Size: p.Room}
	if p.Format == deps.FormatQcow2 { // its volume never shrinks
		v.Size = max(p.Room, p.Old)
	}
	return deps.VolumeResult(p.Volume, v, p.Format, p.Size)
}
